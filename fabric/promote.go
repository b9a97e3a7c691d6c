package fabric

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence"
	"github.com/entropy-fabric/entropy/persistence/backup"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// ErrPromoted ends [RunStandby] when the copy has taken over.
var ErrPromoted = errors.New("the standby was promoted")

// Notes in the directory of a standby.
const (
	promoteFile  = "standby.promote"  // asks the running standby to take over
	promotedFile = "standby.promoted" // its answer: from which position it goes on
	followedFile = "standby.followed"
	tookOverFile = "standby.took-over" // the directory is a control plane's now
)

// followed names the control plane that a standby has followed.
type followed struct {
	Server  string `json:"server"`
	Cluster string `json:"cluster,omitempty"`
}

const (
	promoteTimeout = time.Minute // for a running standby to take over
	fenceInterval  = time.Second
)

// Promote has the control plane of a data directory take over from any other of its history:
// workers and clients go along with it, and the other one stops when it hears of it. What the
// other one recorded and this one did not is lost. It returns from where this one goes on.
// A standby may be running on the directory; a control plane may not.
func Promote(ctx context.Context, dir string) (pos entropy.Position, err error) {
	if err := backup.CheckRestored(dir); err != nil {
		return pos, err
	}
	standby, err := backup.ReadState(dir)
	if err == nil && standby != nil {
		err = standby.Check(dir)
	}
	if err != nil {
		return pos, err
	}
	if _, err := os.Stat(filepath.Join(dir, JournalFile)); err != nil { // else it would be made
		return pos, entropy.Errorf(entropy.CodeNotFound, "no journal found in %s", dir).WithHint("set --data to a control plane's data directory")
	}
	paired, err := IsPaired(dir)
	if err != nil {
		return pos, err
	}
	d, err := persistence.OpenDir(dir)
	if (standby != nil || paired) && entropy.ErrorCode(err) == entropy.CodeConflict {
		return promoteRunning(ctx, dir)
	}
	if err != nil {
		return pos, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if paired {
		return promotePair(ctx, dir)
	}
	return promoteLocked(ctx, dir)
}

// HasTakenOver reports whether a directory was a standby's and has been promoted.
func HasTakenOver(dir string) bool {
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	return exists(JournalFile) && !exists(backup.StandbyFile) && (exists(tookOverFile) || exists(followedFile))
}

// promoteLocked promotes a directory whose lock the caller holds.
func promoteLocked(ctx context.Context, dir string) (pos entropy.Position, err error) {
	if err := notePromotion(dir); err != nil { // first: a standby that crashes after Settle starts as a control plane
		return pos, err
	}
	was, err := backup.Settle(dir)
	if err != nil {
		return pos, err
	}
	seen, _ := readSuperseded(dir) // a damaged file is removed below
	path := filepath.Join(dir, JournalFile)
	if _, err := noteTakeover(ctx, dir, path); err != nil {
		return pos, err
	}
	if pos, err = journal.PromoteAbove(ctx, path, seen.Epoch); err != nil {
		return pos, err
	}
	if was != nil {
		err = os.WriteFile(filepath.Join(dir, tookOverFile), nil, 0o644)
	}
	return pos, errors.Join(err, note.Remove(dir, SupersededFile))
}

// causePromoted is the cause of a failover by hand.
const causePromoted = "an operator ran entropy promote"

// notePromotion notes the failover of a directory that is in no pair; takeOver notes those of a pair.
func notePromotion(dir string) error {
	if paired, err := IsPaired(dir); err != nil || paired {
		return err
	}
	var from string
	if old, _ := note.Read[followed](dir, followedFile); old != nil { // a damaged one names none
		_, from, _ = strings.Cut(old.Server, "://")
	}
	return noteFailover(dir, from, causePromoted)
}

// promoteRunning asks the standby that holds a directory to take over, and waits until it has.
func promoteRunning(ctx context.Context, dir string) (entropy.Position, error) {
	if err := errors.Join(note.Remove(dir, promotedFile), note.Write(dir, promoteFile, struct{}{})); err != nil {
		return entropy.Position{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, promoteTimeout)
	defer cancel()
	err := note.Await(ctx, dir, promotedFile)
	pos, rerr := note.Read[entropy.Position](dir, promotedFile)
	if err != nil || rerr != nil || pos == nil {
		return entropy.Position{}, errors.Join(entropy.Errorf(entropy.CodeUnknown, "the standby in %s did not confirm the promotion", dir).
			WithHint("check the output of entropy standby, stop it, and run this command again"), note.Remove(dir, promoteFile))
	}
	return *pos, note.Remove(dir, promotedFile)
}

// fence stops the control plane that this one followed as a standby, whenever it answers. Once all
// workers have moved, nobody else would tell it. Anybody may have its address by now, so the
// call carries no credential.
func (c *Control) fence(ctx context.Context) {
	old, err := note.Read[followed](c.cfg.DataDir, followedFile)
	if old == nil && err == nil {
		return
	}
	var client *entropy.Client
	if err == nil {
		client, err = c.clientOf(old.Server)
	}
	if err != nil {
		c.cfg.Logger.Warn("cannot tell the old control plane to stop; make sure that it stays off", "error", err)
		return
	}
	defer client.CloseIdle()
	for {
		err := client.Fence(ctx, c.sealer.Fence(c.journal.Epoch()))
		if !retry.Unanswered(err) && ctx.Err() == nil {
			c.cfg.Logger.Warn("the server at the old address refused to stop and will not be contacted again; if it is the old control plane, stop it",
				"server", old.Server, "answer", err, "error", note.Remove(c.cfg.DataDir, followedFile))
			return
		}
		if retry.Sleep(ctx, fenceInterval) != nil {
			return
		}
	}
}

// clientOf returns a client of another control plane of this cluster. It has no credential.
func (c *Control) clientOf(server string) (*entropy.Client, error) {
	conf := entropy.ClientConfig{Server: server}
	if strings.HasPrefix(server, "https:") {
		conf.CAPin, conf.ClusterID = c.authority.Pin(), c.ClusterID()
	}
	return entropy.NewClient(conf)
}
