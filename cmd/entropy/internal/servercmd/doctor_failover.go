package servercmd

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// examineFailover reports whether a standby could take over now.
func examineFailover(f *entropy.FailoverStatus) finding {
	if f.Ready {
		return finding{"its failover", levelOK, cli.FailoverText(f), ""}
	}
	return finding{"its failover", levelFail, cli.FailoverText(f), "check the log of that host; see docs/operations/failover.md"}
}
