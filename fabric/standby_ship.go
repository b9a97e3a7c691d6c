package fabric

import (
	"context"
	"encoding/json"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// standbyCopy describes the data and settings that an asynchronous standby has. A replication request carries it as a
// second JSON value after the list of files.
type standbyCopy struct {
	Pages    map[string][]byte `json:"pages"`
	History  failover.History  `json:"history"`
	Settings replica.Settings  `json:"settings"`
	Kept     []string          `json:"kept"`
}

// keepNote is sent with a replicated commit if the standby has events that the control plane lacks. It tells the
// standby to save a copy of its data before overwriting it.
const keepNote = "keep"

// ship streams the data that a standby lacks, and then each change, until ctx ends.
func (c *Control) ship(ctx context.Context, have io.Reader, w io.Writer, flush func() error) error {
	data := c.cfg.replica()
	s := &backup.Ship{Dir: c.cfg.DataDir, Journal: JournalFile, Without: notBackedUp, Flush: flush, Checks: data.Checks(c.follower.damaged),
		Position: func() string { return c.position().String() }}
	in := json.NewDecoder(have)
	var theirs standbyCopy
	err := in.Decode(&s.Have)
	if err == nil && in.More() {
		err = in.Decode(&theirs)
	}
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "the standby's file list is not valid: %v", err)
	}
	if s.Suspect, err = c.follower.admit(theirs); err != nil {
		return err
	}
	if missing, err := data.Lacks(ctx, theirs.History); err != nil {
		c.follower.damaged("", err)
		return entropy.Errorf(entropy.CodeUnavailable, "the control plane is unhealthy: %v", err)
	} else if missing != "" {
		s.Note, s.Replace = keepNote, true
	}
	s.Pages = theirs.Pages
	c.cfg.Logger.Info("a standby follows", "files", len(s.Have))
	c.follower.count(1)
	defer c.follower.count(-1)
	err = s.To(ctx, w)
	c.cfg.Logger.Warn("the standby is gone", "error", err)
	return entropy.Errorf(entropy.CodeUnavailable, "replication failed: %v", err)
}

// recordKeys stores checksums of the key files, so that replication can detect a damaged one.
func (c *Control) recordKeys() error {
	if c.cfg.AllowStandby || c.cfg.pair != nil && c.cfg.pair.plane.HasPartner() {
		if err := c.cfg.replica().RecordKeys(); err != nil {
			c.cfg.Logger.Warn("cannot record the checksums of the keys", "error", err)
		}
	}
	return nil
}
