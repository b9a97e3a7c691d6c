//go:build linux || darwin

package servercmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/actors/worker/guards"
)

// examineJobs reports which account runs the local worker's jobs, and what that lets them read. dir is the data
// directory of a worker or of "entropy up".
func examineJobs(dir string) []finding {
	const subject = "jobs' account"
	for _, state := range []string{filepath.Join(dir, "worker-state"), filepath.Join(dir, "worker", "worker-state")} {
		fi, err := os.Stat(state)
		if err != nil {
			continue // no worker has run there, or it is inaccessible, which examineData reports
		}
		g, err := guards.Read(state)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return []finding{failure(subject, err)}
		}
		st, ok := fi.Sys().(*syscall.Stat_t)
		return append([]finding{jobsFinding(subject, g.Now, ok && st.Uid == 0)}, examineHost(filepath.Dir(state))...)
	}
	return nil
}

func jobsFinding(subject, now string, root bool) finding {
	switch {
	case now == worker.RunAsJob:
		return finding{subject, levelOK, "each job runs under its own account", ""}
	case now == worker.RunAsUserAccount:
		return finding{subject, levelOK, "each user's jobs run under one lasting account, with a private home directory", ""}
	case now == worker.RunAsLoginAccount:
		return finding{subject, levelOK, "jobs run under their user's login, or else under a lasting account", ""}
	case now == worker.RunAsSubmitter:
		return finding{subject, levelOK, "jobs run under their submitter's account, or else under their own", ""}
	case now != "" && now != worker.RunAsWorker:
		return finding{subject, levelOK, fmt.Sprintf("all jobs run as %s and can read each other's files", now), ""}
	case root:
		return finding{subject, levelWarn, "jobs run as root: they can read and change everything on this host, including tokens and keys",
			"start the worker with --run-as job; see docs/security/job-isolation.md for the effect on jobs"}
	}
	return finding{subject, levelOK,
		"jobs run under the worker's account and can read each other's files and the worker's key; a worker that runs as root gives each job its own account", ""}
}
