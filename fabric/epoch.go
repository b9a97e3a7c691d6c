package fabric

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// SupersededFile in a control plane's data directory holds a position that somebody has
// seen and its history does not have. While it is so, the control plane does not start.
const SupersededFile = "superseded"

// EpochFile in a worker's data directory holds the highest epoch it has seen.
const EpochFile = identity.EpochFile

// checkSuperseded refuses to serve a history that another has superseded.
func (c *Control) checkSuperseded(context.Context) error {
	theirs, err := Superseding(c.cfg.DataDir, c.journal.Reader)
	if err != nil || theirs == (entropy.Position{}) {
		return err
	}
	return entropy.Errorf(entropy.CodeConflict,
		"this control plane refuses to start: its journal ends at %s, but position %s has been seen, "+
			"so another control plane has taken over or an older copy was restored", c.position(), theirs).
		WithHint("use the newer control plane; if it is permanently gone, make this one take over with: entropy promote --data %s --old-is-dead", c.cfg.DataDir)
}

func (c *Control) position() entropy.Position { return journalPort{c.journal}.Position() }

// Superseding returns the position that somebody has seen and that the history of a data
// directory neither has nor replaces; the zero position when there is none.
func Superseding(dir string, r *journal.Reader) (entropy.Position, error) {
	theirs, err := readSuperseded(dir)
	if err != nil || r.Contains(theirs) || entropy.Generation(theirs.Epoch) < entropy.Generation(r.Epoch()) {
		return entropy.Position{}, err
	}
	return theirs, nil
}

// SupersededBy returns the epoch by which the control plane of a data directory was
// superseded, as far as it knows; 0: by none.
//
// Deprecated: [Superseding] also knows whether that still counts.
func SupersededBy(dir string) (uint64, error) {
	pos, err := readSuperseded(dir)
	return pos.Epoch, err
}

// superseded is called when somebody has seen what this history does not have: what is
// recorded here from now on would be lost, so nothing is. The journal is kept as it is.
func (c *Control) superseded(theirs entropy.Position) {
	err := identity.WriteSecretFile(filepath.Join(c.cfg.DataDir, SupersededFile), theirs.String())
	c.cfg.Logger.Error(
		"stopping: a client or worker has seen a position that this journal does not have; another control plane has taken over, or this is an older copy",
		"at", c.position(), "seen", theirs, "error", err)
	c.overtaken <- theirs
}

// readSuperseded returns what the file [SupersededFile] holds: a position, or, written by
// an earlier release, an epoch.
func readSuperseded(dir string) (pos entropy.Position, err error) {
	path := filepath.Join(dir, SupersededFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return pos, nil
	}
	if err != nil {
		return pos, fmt.Errorf("read by which control plane this one was superseded: %w", err)
	}
	text := strings.TrimSpace(string(b))
	if pos, err = entropy.ParsePosition(text); err != nil {
		pos.Epoch, err = strconv.ParseUint(text, 10, 64)
	}
	if err != nil {
		return pos, entropy.Errorf(entropy.CodeInvalid, "%s does not contain a journal position", path).
			WithHint("the control plane writes this file; remove it if it is damaged")
	}
	return pos, nil
}
