//go:build linux || darwin

package servercmd

import (
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// limitFlags are the flags of a worker about what its jobs may use.
type limitFlags struct {
	on        string
	processes int
	fileSize  string
	sudo      bool
}

func (f *limitFlags) register(s *pflag.FlagSet) {
	s.StringVar(&f.on, "limits", "", "`on` holds jobs to their --mem and --cpus and to what follows, off leaves them all that the machine has (default: on, but off for a worker that ran jobs before there were limits)")
	s.IntVar(&f.processes, "max-processes", worker.DefaultProcesses, "with limits, the `NUMBER` of processes and threads that a job may have at once; 0: any")
	s.StringVar(&f.fileSize, "max-file-size", "", "with limits, the `SIZE` of the largest file that a job may write, as in 100G (default: any)")
	s.BoolVar(&f.sudo, "allow-sudo", false, "with limits, let jobs use programs that run with another user's rights: sudo, ping, rootless podman and others")
}

// config checks the flags.
func (f *limitFlags) config() (l worker.Limits, err error) {
	l.Sudo = f.sudo
	switch f.on {
	case "on":
		l.On = true
	case "":
		l.Auto = true
	case "off":
	default:
		return l, cli.Usagef("--limits is %q", f.on).WithHint("it is on or off")
	}
	switch {
	case f.processes < 0 || f.processes > 0 && f.processes < minProcesses:
		return l, cli.Usagef("--max-processes is %d, with which no program gets far", f.processes).WithHint("it is at least %d, or 0 for any number", minProcesses)
	case f.processes == 0:
		l.Processes = -1
	default:
		l.Processes = f.processes
	}
	if f.fileSize != "" {
		n, err := cli.Amount("--max-file-size ", f.fileSize)
		if err != nil {
			return l, err
		}
		if l.FileSize = int64(n / entropy.Unit); l.FileSize < minFileSize {
			return l, cli.Usagef("--max-file-size is %d bytes", l.FileSize).WithHint("it is at least 1M")
		}
	}
	return l, nil
}

// Less than these is a typing error.
const (
	minProcesses = 16
	minFileSize  = 1e6
)
