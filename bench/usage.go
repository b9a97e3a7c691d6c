package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// familyTime returns the CPU time of a process and its descendants, including the children that they have waited for.
// It returns 0 for a process that has ended.
func familyTime(pid int) time.Duration {
	dir := "/proc/" + strconv.Itoa(pid)
	var own unix.Timespec
	clockErr := unix.ClockGettime(int32(^pid<<3|2), &own) //nolint:gosec // as clock_getcpuclockid(3) computes it
	stat, err := os.ReadFile(dir + "/stat")
	if clockErr != nil || err != nil {
		return 0
	}
	ticks := numbers(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	const childrenUser, childrenSystem = 13, 14 // see proc_pid_stat(5)
	total := time.Duration(own.Nano()) + time.Duration(ticks[childrenUser]+ticks[childrenSystem])*10*time.Millisecond
	lists, _ := filepath.Glob(dir + "/task/*/children") // the pattern is valid
	for _, list := range lists {
		children, _ := os.ReadFile(list) // the thread may have ended
		for _, child := range numbers(string(children)) {
			total += familyTime(child)
		}
	}
	return total
}

// numbers returns the fields of a text as integers, with 0 for any other field.
func numbers(text string) (all []int) {
	for field := range strings.FieldsSeq(text) {
		n, _ := strconv.Atoi(field) // 0 is documented
		all = append(all, n)
	}
	return all
}

// used returns the CPU seconds of the servers and their descendants.
func (s *servers) used() (seconds float64, err error) {
	for _, one := range s.running {
		cpu := familyTime(one.cmd.Process.Pid)
		if cpu == 0 {
			return 0, fmt.Errorf("%s has ended", one.cmd)
		}
		seconds += cpu.Seconds()
	}
	return seconds, nil
}

// settle waits until the background work is done, and then returns used.
func (s *servers) settle(ctx context.Context) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, waitFor)
	defer cancel()
	const window, idle = 1100 * time.Millisecond, 0.15 // the window outlasts the servers' flush intervals
	before, err := s.used()
	for err == nil {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-time.After(window):
		}
		var now float64
		if now, err = s.used(); now-before < idle*window.Seconds() {
			return now, err
		}
		before = now
	}
	return 0, err
}
