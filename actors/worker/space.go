package worker

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// hasSpace reports whether there is room on disk for more work: a start that
// could not be written to the spool would cost the job an attempt.
func (n *Node) hasSpace() bool {
	return n.hasRoom(n.conf.DataDir) && (n.guards.Jobs == "" || n.hasRoom(n.guards.Jobs))
}

func (n *Node) hasRoom(dir string) bool {
	free, err := system.Free(dir)
	return err != nil || free >= n.conf.MinFree // after an error the spool will say more
}

func (n *Node) diskFull() *entropy.Error {
	return entropy.Errorf(entropy.CodeDiskFull, "the disk of worker %s is full: less than %d bytes are free in %s", n.conf.Name, n.conf.MinFree, n.conf.DataDir).
		WithHint("free some space; the worker then accepts jobs again automatically")
}

// awaitSpace blocks while the disk is full, and reports false when ctx ends.
func (n *Node) awaitSpace(ctx context.Context) bool {
	if n.hasSpace() {
		return true
	}
	n.log.Error("the worker has stopped accepting jobs", slog.Any("error", n.diskFull()))
	tick := time.NewTicker(time.Second) // the disk tells nobody when it has room
	defer tick.Stop()
	for !n.hasSpace() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
	n.log.Info("there is space again; the worker takes work")
	return true
}
