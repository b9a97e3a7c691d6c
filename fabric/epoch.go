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
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// SupersededFile marks a control plane's data directory as out of date. It holds a journal position that a client or
// worker has seen, but that is not in this journal. The control plane refuses to start while it lacks that position.
const SupersededFile = "superseded"

// EpochFile (in a worker's data directory) holds the highest control plane epoch that the worker has seen.
const EpochFile = identity.EpochFile

// checkSuperseded returns an error if another control plane has superseded this one's journal.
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

// Superseding returns the position in a data directory's [SupersededFile]. It returns the zero position if there is no
// such file or the file no longer applies. It no longer applies once the journal contains that position, or once a
// restore or promotion has moved the journal to a later generation.
func Superseding(dir string, r *journal.Reader) (entropy.Position, error) {
	theirs, err := readSuperseded(dir)
	if err != nil || r.Contains(theirs) || core.Generation(theirs.Epoch) < core.Generation(r.Epoch()) {
		return entropy.Position{}, err
	}
	return theirs, nil
}

// superseded is called when a client or worker has seen a position that this journal lacks. Any further writes would
// be lost, so it stops the control plane and leaves the journal unchanged.
func (c *Control) superseded(theirs entropy.Position) {
	err := identity.WriteSecretFile(filepath.Join(c.cfg.DataDir, SupersededFile), theirs.String())
	c.cfg.Logger.Error(
		"stopping: a client or worker has seen a position that this journal does not have; another control plane has taken over, or this is an older copy",
		"at", c.position(), "seen", theirs, "error", err)
	c.overtaken <- theirs
}

// readSuperseded returns the position in [SupersededFile]. A file from an earlier release holds only an epoch.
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
	if pos, err = core.ParsePosition(text); err != nil {
		pos.Epoch, err = strconv.ParseUint(text, 10, 64)
	}
	if err != nil {
		return pos, entropy.Errorf(entropy.CodeInvalid, "%s does not contain a journal position", path).
			WithHint("the control plane writes this file; remove it if it is damaged")
	}
	return pos, nil
}
