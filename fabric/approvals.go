package fabric

import (
	"net/url"
	"slices"

	"github.com/entropy-fabric/entropy/cluster/executor/builtin/approval"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/fabric/internal/analysis"
	"github.com/entropy-fabric/entropy/fabric/internal/orders"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// openApprovals sends requests for approval to the configured targets.
func (c *Control) openApprovals() error {
	conf := c.cfg.Executors.Approvals
	if conf == nil {
		return nil
	}
	var targets notify.Config
	if c.cfg.Executors.Notify != nil {
		targets = *c.cfg.Executors.Notify
	}
	secret, err := analysis.HashKey(c.cfg.DataDir)
	if err != nil {
		return err
	}
	newAsker := func(ask ...string) (*approval.Asker, error) {
		conf := *conf
		conf.Ask = ask
		return approval.New(conf, targets, c.Service(), identity.Derive(secret, "approvals"), c.tokens.Named, c.cfg.Logger)
	}
	if c.approvals, err = newAsker(conf.Ask...); err != nil {
		return orders.SettingsError(err)
	}
	for i, target := range conf.Ask { // each target has its own relay, so that its outage delays no other target
		if slices.Contains(conf.Ask[:i], target) {
			continue
		}
		name := "approvals-" + url.PathEscape(target)
		cursor := c.dir.Join(cursorDir, name) // named after the target, so that reordering the list loses no request
		if i == 0 {
			name = "approvals" // existing alerts use this name
		}
		asker, err := newAsker(target)
		if err != nil {
			return err
		}
		if err := c.addRelay(outbox.Config{Barrier: c.cfg.pair.barrier, Name: name, Cursor: cursor, Sink: asker, Gather: relayInterval}); err != nil {
			return err
		}
	}
	return nil
}
