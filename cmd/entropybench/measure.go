package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// startProfiles starts CPU and allocation profiling and returns a function that writes the files. An empty file name
// disables that profile.
func startProfiles(cpu, allocs string) (stop func(), err error) {
	ends := []func() error{}
	if cpu != "" {
		f, err := os.Create(cpu)
		if err != nil {
			return nil, err
		}
		if err := pprof.StartCPUProfile(f); err != nil {
			return nil, err
		}
		ends = append(ends, func() error { pprof.StopCPUProfile(); return f.Close() })
	}
	if allocs != "" {
		f, err := os.Create(allocs)
		if err != nil {
			return nil, err
		}
		runtime.MemProfileRate = 64 << 10
		ends = append(ends, func() error {
			runtime.GC() // the profile reflects the last collection
			if err := pprof.Lookup("allocs").WriteTo(f, 0); err != nil {
				return err
			}
			return f.Close()
		})
	}
	return func() {
		for _, end := range ends {
			if err := end(); err != nil {
				fmt.Fprintln(os.Stderr, "entropybench:", err)
			}
		}
	}, nil
}

// cpuTime returns the CPU time of this process and its reaped children. Unlike jobs per second, it barely depends on
// other load on the machine.
func cpuTime() (total time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		if err := syscall.Getrusage(who, &u); err == nil { // fails only for an invalid argument
			total += time.Duration(u.Utime.Nano() + u.Stime.Nano())
		}
	}
	return total
}

// ownProcesses returns the CPU time, by role, of the processes that run this executable and of their reaped children.
func ownProcesses() map[string]time.Duration {
	used := map[string]time.Duration{}
	self, _ := os.Readlink("/proc/self/exe")
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, name := range names {
		b, _ := os.ReadFile(name) // the process may have exited
		exe, _ := os.Readlink(filepath.Join(filepath.Dir(name), "exe"))
		args := strings.Split(string(b), "\x00")
		if exe != self || len(args) < 3 {
			continue
		}
		role := args[1]
		if strings.HasPrefix(role, "-") {
			role = "this program"
		}
		if slices.Contains(args, "--foster") {
			role = "the jobs' parent and the jobs"
		}
		stat, _ := os.ReadFile(filepath.Join(filepath.Dir(name), "stat"))
		_, rest, _ := strings.Cut(string(stat), ") ")
		if f := strings.Fields(rest); len(f) > 14 {
			for _, ticks := range f[11:15] { // utime, stime, cutime, cstime: proc(5)
				n, _ := strconv.ParseInt(ticks, 10, 64)
				used[role] += time.Duration(n) * time.Second / 100
			}
		}
	}
	return used
}

// diskUsed returns the bytes of all files below a directory.
func diskUsed(dir string) (n int64) {
	_ = filepath.Walk(dir, func(_ string, info os.FileInfo, err error) error { // ignore files that vanish during the walk
		if err == nil {
			n += info.Size()
		}
		return nil
	})
	return n
}

// rss returns a process's resident memory in MiB, 0 when it cannot be read.
func rss(pid int) int { return memory(pid, "VmRSS") }

// peakRSS returns a process's peak resident memory in MiB.
func peakRSS(pid int) int { return memory(pid, "VmHWM") }

func memory(pid int, field string) int {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	for _, line := range strings.Split(string(b), "\n") {
		var kib int
		if _, err := fmt.Sscanf(line, field+": %d kB", &kib); err == nil {
			return kib / 1024
		}
	}
	return 0
}
