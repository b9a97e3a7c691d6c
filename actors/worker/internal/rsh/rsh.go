// Package rsh reads the command line that a launcher such as mpirun passes to its remote shell,
// and records what became of the remote commands.
package rsh

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy/actors/worker/internal/procgroup"
)

// Name returns the name of a member in the host files of launchers.
func Name(rank int) string { return "member-" + strconv.Itoa(rank) }

// Parse reads the arguments of ssh: options, which are ignored, a host, and the words of a shell
// command.
func (m Members) Parse(args []string) (rank int, command string, err error) {
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		args = args[1:]
	}
	if len(args) < 2 {
		return 0, "", errors.New("usage: HOST COMMAND")
	}
	host := args[0][strings.IndexByte(args[0], '@')+1:]
	rank, err = m.find(host)
	return rank, strings.Join(withAddress(args[1:], m.Addresses[m.Own]), " "), err
}

// RunHere runs a command that is addressed to this member, and returns its exit code.
func RunHere(command string) (int, error) {
	cmd := exec.Command("/bin/sh", "-c", command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // a background group could not read a terminal
	term := make(chan os.Signal, 1)
	signal.Notify(term, syscall.SIGTERM) // if SIGTERM ended this process, the command would get no grace period
	group, err := procgroup.Start(cmd)
	if err != nil {
		return 0, err
	}
	go func() {
		<-term
		group.Signal(syscall.SIGTERM)
	}()
	group.Wait()
	return ExitCode(cmd.ProcessState), nil
}

// ExitCode returns the exit code that a shell would report.
func ExitCode(state *os.ProcessState) int {
	if s, ok := state.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return 128 + int(s.Signal())
	}
	return state.ExitCode()
}

// withAddress replaces this host's name with address in words of the form NAME:PORT, because the other hosts may be
// unable to resolve the name.
func withAddress(words []string, address string) []string {
	name, err := os.Hostname()
	if err != nil || address == "" {
		return words
	}
	words = slices.Clone(words)
	for i, word := range words {
		if port, ok := strings.CutPrefix(word, name+":"); ok {
			words[i] = address + ":" + port
		}
	}
	return words
}
