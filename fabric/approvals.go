package fabric

import (
	"path/filepath"

	"github.com/entropy-fabric/entropy/cluster/executor/builtin/approval"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// openApprovals has people asked for approvals where the settings say.
func (c *Control) openApprovals() error {
	conf := c.cfg.Executors.Approvals
	if conf == nil {
		return nil
	}
	var targets notify.Config
	if c.cfg.Executors.Notify != nil {
		targets = *c.cfg.Executors.Notify
	}
	secret, err := hashKey(filepath.Join(c.cfg.DataDir, HashKeyFile))
	if err != nil {
		return err
	}
	asker, err := approval.New(*conf, targets, c.Service(), identity.Derive(secret, "approvals"), c.tokens.Named, c.cfg.Logger)
	if err != nil {
		return badExecutors(err)
	}
	c.approvals = asker
	return c.addRelay(outbox.Config{Barrier: c.barrier, Name: "approvals", Sink: asker, Gather: relayGathers})
}
