// Package jobcmd implements the commands that submit, inspect and change jobs: submit,
// run, jobs, logs, wait and artifacts.
package jobcmd

import (
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// Commands returns the top-level commands for jobs.
func Commands() []cli.Builder {
	return []cli.Builder{
		{Name: "submit", Build: submitCommand},
		{Name: "run", Build: runCommand},
		{Name: "forward", Build: forwardCommand},
		{Name: "wait", Build: waitCommand},
		{Name: "jobs", Build: jobsCommand},
		{Name: "ps", Build: psCommand},
		{Name: "job", Build: jobCommand},
		{Name: "logs", Build: logsCommand},
		{Name: "explain", Build: explainCommand},
		{Name: "artifacts", Build: artifactsCommand},
		{Name: "share", Build: shareCommand},
		{Name: "checkpoints", Build: checkpointsCommand},
		{Name: "cancel", Build: cancelCommand},
		{Name: "retry", Build: retryCommand},
		{Name: "edit", Build: editCommand},
		{Name: "clone", Build: cloneCommand},
		{Name: "hold", Build: holdCommand},
		{Name: "release", Build: releaseCommand},
		{Name: "prioritize", Build: prioritizeCommand},
		{Name: "send", Build: sendCommand},
		{Name: "recv", Build: recvCommand},
		{Name: "reply", Build: replyCommand},
		{Name: "state", Build: stateCommand},
		{Name: "signal", Build: signalCommand},
		{Name: "snooze", Build: snoozeCommand},
	}
}
