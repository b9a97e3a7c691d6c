package fabric

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/presence"
)

// listenedFile holds the network address on which the control plane listened last. It serves only for warnings: a start
// without --listen never opens the network.
const listenedFile = "last-listen"

// checkListen records a network address, or warns if the control plane has lost the one that it had. The warning is
// repeated at later starts only if the cluster has other workers.
func (c *Control) checkListen(ctx context.Context) {
	var err error
	if before := c.formerListen(); before != "" {
		c.cfg.Logger.Warn("other machines cannot connect, because the control plane now listens only on loopback", "hint", c.listenHint(before))
		if workers, err := c.journal.Workers(ctx); err != nil || slices.ContainsFunc(workers, c.connectsByNetwork) {
			return
		}
		err = note.Remove(c.cfg.DataDir, listenedFile)
	} else if !api.Loopback(c.listener.Addr()) {
		err = os.WriteFile(filepath.Join(c.cfg.DataDir, listenedFile), []byte(c.cfg.Listen+"\n"), 0o600)
	}
	if err != nil {
		c.cfg.Logger.Warn("cannot record the listen address", "error", err)
	}
}

// formerListen returns the control plane's earlier network address if it now listens on loopback, or else "".
func (c *Control) formerListen() string {
	if !api.Loopback(c.listener.Addr()) {
		return ""
	}
	text, _ := os.ReadFile(filepath.Join(c.cfg.DataDir, listenedFile)) // it is missing if there never was one
	return strings.TrimSpace(string(text))
}

func (c *Control) listenHint(before string) string {
	return fmt.Sprintf("restart it with --listen %s as before, or if this is intended, delete %s", before, filepath.Join(c.cfg.DataDir, listenedFile))
}

// connectsByNetwork reports whether w is a lasting worker other than that of entropy up.
func (c *Control) connectsByNetwork(w *jobs.Worker) bool {
	own, _ := filepath.Abs(filepath.Join(c.cfg.DataDir, "worker"))
	host, _ := os.Hostname()
	return (w.Hostname != host || w.Origin.Directory != own) && !presence.Temporary(w)
}

// listenAlarms returns an alarm if workers have not connected since the control plane lost its network address.
func (c *Control) listenAlarms(ctx context.Context) []service.Alarm {
	before := c.formerListen()
	if before == "" {
		return nil
	}
	var names []string
	workers, _ := c.system.Workers(ctx) // reads memory and cannot fail
	for i := range workers {
		if w := &workers[i]; w.LastHeartbeat == nil && !reasons.Removed.In(w.Reason) && c.connectsByNetwork(&w.Worker) {
			names = append(names, string(w.ID))
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []service.Alarm{{Kind: alarms.LoopbackOnly, Hint: c.listenHint(before),
		Text: "the control plane listens only on loopback, so these workers cannot connect: " + human.Some(names, 5)}}
}
