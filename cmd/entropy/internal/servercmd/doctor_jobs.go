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
	"github.com/entropy-fabric/entropy/fabric"
)

// examineJobs says by whose account the jobs of a worker on this host run, and what they can
// read by that. Dir is the worker's, or that of a control plane with a worker beside it.
func examineJobs(dir string) []finding {
	const subject = "jobs' account"
	for _, state := range []string{filepath.Join(dir, "worker-state"), filepath.Join(dir, "worker", "worker-state")} {
		fi, err := os.Stat(state)
		if err != nil {
			continue // no worker has run there, or it is closed, which the data directory's finding says
		}
		g, err := guards.Read(state)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return []finding{failure(subject, err)}
		}
		st, ok := fi.Sys().(*syscall.Stat_t)
		return []finding{jobsFinding(subject, dir, g.Now, ok && st.Uid == 0)}
	}
	return nil
}

func jobsFinding(subject, dir, now string, root bool) finding {
	_, err := os.Stat(filepath.Join(dir, fabric.AdminTokenFile))
	beside := err == nil // a control plane
	switch {
	case now == worker.RunAsJob:
		return finding{subject, levelOK, "each job has one of its own", ""}
	case now == worker.RunAsSubmitter:
		return finding{subject, levelOK, "jobs run by that of their submitter, or by one of their own", ""}
	case now != "" && now != worker.RunAsWorker:
		return finding{subject, levelOK, fmt.Sprintf("all jobs run by %s and can read each other's files", now), ""}
	case root:
		return finding{subject, levelWarn, "jobs run as root: they can read and change everything on this host, tokens and keys too", "start the worker with --run-as job; docs/security/job-isolation.md says what changes for jobs"}
	case beside:
		return finding{subject, levelWarn, "jobs run by the account of the control plane: they can read admin.token, and who reads it is an admin",
			"if others than you submit jobs: run entropy up as root, or entropy control and entropy worker by two accounts"}
	}
	return finding{subject, levelOK, "jobs run by the worker's, and can read each other's files and the worker's key; a worker that is root gives each one of its own", ""}
}
