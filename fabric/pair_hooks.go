package fabric

import (
	"cmp"
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/persistence"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// The hooks in this file are nil, or return at once, for a control plane without a partner.

// lock takes the data directory, unless RunControl has.
func (c *Control) lock() (err error) {
	if c.cfg.pair != nil {
		c.dir = c.cfg.pair.dir
		return nil
	}
	c.reserve.release(forStart) // even the lock needs space
	if c.dir, err = persistence.OpenDir(c.cfg.DataDir); err != nil {
		return err
	}
	return refusePaired(c.cfg.DataDir)
}

// refusePaired keeps a pair's directory from being used without regard to its role.
func refusePaired(dir string) error {
	if paired, err := IsPaired(dir); err != nil || paired {
		return cmp.Or[error](err, entropy.Errorf(entropy.CodeConflict, "the data directory %s belongs to a synchronous pair", dir).
			WithHint("start it with entropy control, or in Go with fabric.RunControl"))
	}
	return nil
}

func (c *Control) pair() api.Pair {
	if c.cfg.pair == nil {
		return nil
	}
	return c.cfg.pair.plane
}

func (c *Control) deaf() func() bool {
	if c.cfg.pair == nil {
		return nil
	}
	return c.cfg.pair.plane.Overdue
}

func (c *Control) replica() artifact.Replica {
	if c.cfg.pair == nil {
		return nil
	}
	return c.cfg.pair.plane
}

func (c *Control) commitBarrier() func() error {
	if c.cfg.pair == nil {
		return nil
	}
	return func() error { return c.barrier(context.Background()) }
}

// barrier returns once the standby of a pair has what was written so far.
func (c *Control) barrier(ctx context.Context) error {
	if c.cfg.pair == nil {
		return nil
	}
	return c.cfg.pair.plane.Barrier(ctx)
}

// confirmedRows lets no row reach ClickHouse that the standby lacks.
type confirmedRows struct {
	ledger.Mirrored
	control *Control
}

// SetMirror implements [ledger.Mirrored]. The mirror records each batch before it sends it.
func (s confirmedRows) SetMirror(ctx context.Context, name string, state ledger.MirrorState) error {
	if err := s.Mirrored.SetMirror(ctx, name, state); err != nil {
		return err
	}
	return s.control.barrier(ctx)
}
