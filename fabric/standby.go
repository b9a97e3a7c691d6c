package fabric

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// ship sends a standby what it lacks, and then each change, until ctx ends.
func (c *Control) ship(ctx context.Context, have io.Reader, w io.Writer, flush func() error) error {
	s := &backup.Ship{Dir: c.cfg.DataDir, Journal: JournalFile, Without: notBackedUp, Flush: flush,
		Position: func() string { return c.position().String() }}
	if err := json.NewDecoder(have).Decode(&s.Have); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "the standby's file list is not valid: %v", err)
	}
	c.cfg.Logger.Info("a standby follows", "files", len(s.Have))
	c.follower.count(1)
	defer c.follower.count(-1)
	err := s.To(ctx, w)
	c.cfg.Logger.Warn("the standby is gone", "error", err)
	return err
}

// standbySilence is how long a standby hears nothing before it connects anew.
const standbySilence = time.Minute

// RunStandby keeps a copy of the data directory of the control plane that a client speaks
// to, until ctx ends. Told is called with how far the copy is, and with why it is not
// getting any further; err is nil with a commit. [Promote] has the copy take over:
// RunStandby then returns [ErrPromoted], and its caller opens a control plane on the directory.
func RunStandby(ctx context.Context, client *entropy.Client, dir string, told func(c backup.Commit, err error)) (err error) {
	d, err := openStandby(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := note.Remove(dir, promoteFile); err != nil { // whoever left it waits no more
		return err
	}
	following, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		if note.Await(following, dir, promoteFile) == nil {
			stop(ErrPromoted)
		}
	}()
	if err := keepFollowing(following, client, dir, told); !errors.Is(context.Cause(following), ErrPromoted) {
		return err
	}
	pos, err := promoteLocked(ctx, dir)
	if err != nil {
		return err
	}
	return errors.Join(ErrPromoted, note.Remove(dir, promoteFile), note.Write(dir, promotedFile, pos))
}

// openStandby locks a directory that is new or an asynchronous standby's. It returns
// [ErrPromoted] for one that has taken over.
func openStandby(dir string) (*persistence.Dir, error) {
	d, err := persistence.OpenDir(dir)
	if err != nil {
		return nil, err
	}
	if err := checkStandby(dir); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func checkStandby(dir string) error {
	if err := cmp.Or(backup.CheckRestored(dir), refusePaired(dir)); err != nil {
		return err
	}
	if state, err := backup.ReadState(dir); err != nil || state != nil {
		return err
	}
	if HasTakenOver(dir) {
		return ErrPromoted
	}
	if left, err := backup.Stamps(dir); err != nil || len(left) > 0 {
		return errors.Join(err, entropy.Errorf(entropy.CodeConflict, "%s is not empty and is not a standby's data directory", dir).
			WithHint("set --data to a new directory; if this one was promoted, start it with: entropy control --data %s", dir))
	}
	return nil
}

// keepFollowing connects again and again, until ctx ends or that cannot help.
func keepFollowing(ctx context.Context, client *entropy.Client, dir string, told func(backup.Commit, error)) error {
	for {
		err := follow(ctx, client, dir, told)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // it was told to end
		}
		if code := entropy.ErrorCode(err); code == entropy.CodeForbidden ||
			code == entropy.CodeNotFound || code == entropy.CodeInvalid || code == entropy.CodeDiskFull {
			return err
		}
		told(backup.Commit{}, err)
		select {
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
			return nil
		}
	}
}

// follow connects once.
func follow(ctx context.Context, client *entropy.Client, dir string, told func(backup.Commit, error)) error {
	have, err := backup.Stamps(dir)
	if err != nil {
		return err
	}
	cluster, err := sameCluster(ctx, client, dir)
	if err != nil {
		return err
	}
	state, err := backup.Recover(dir)
	if err != nil {
		return err
	}
	if state != nil && state.Whole { // a control plane that came back from an older snapshot must not overwrite this copy
		pos, _ := entropy.ParsePosition(state.Position) // an invalid one is the zero position
		client.Saw(pos)
	}
	list, err := json.Marshal(append([]backup.Stamp{}, have...))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(standbySilence, func() { cancel(fmt.Errorf("no data received for %s", standbySilence)) })
	defer silence.Stop()
	stream, err := client.Standby(ctx, bytes.NewReader(list))
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // it was only read
	if err := note.Write(dir, followedFile, followed{Server: client.Server(), Cluster: cluster}); err != nil {
		return err
	}
	stored := make(chan struct{}, 1)
	go reportStandby(ctx, client, stored)
	err = backup.Receive(ctx, dir, idleReader{stream, silence}, func(c backup.Commit) {
		retry.Wake(stored)
		told(c, nil)
	})
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// sameCluster returns the control plane's cluster, or refuses a copy that is of another.
func sameCluster(ctx context.Context, client *entropy.Client, dir string) (string, error) {
	status, err := client.Status(ctx)
	if err != nil {
		return "", err
	}
	var mine string
	if old, _ := note.Read[followed](dir, followedFile); old != nil { // a damaged one names none
		mine = old.Cluster
	}
	if token, err := os.ReadFile(filepath.Join(dir, WorkerTokenFile)); err == nil && mine == "" { // earlier releases noted none
		credential, _ := identity.Parse(strings.TrimSpace(string(token))) // likewise
		mine = credential.Cluster
	}
	if mine != "" && mine != status.ClusterID {
		return "", entropy.Errorf(entropy.CodeInvalid, "%s is a copy of cluster %s, but %s serves cluster %s; use a new --data directory",
			dir, mine, client.Server(), status.ClusterID)
	}
	return status.ClusterID, nil
}

// reportStandby tells the control plane that rounds are being stored, every two seconds at most.
func reportStandby(ctx context.Context, client *entropy.Client, stored <-chan struct{}) {
	host, _ := os.Hostname() // for people only
	for {
		select {
		case <-stored:
		case <-ctx.Done():
			return
		}
		// An older control plane has no such route. After another error, the next report counts.
		if err := client.ReportStandby(ctx, entropy.StandbyReport{Host: host}); entropy.ErrorCode(err) == entropy.CodeNotFound ||
			retry.Sleep(ctx, 2*time.Second) != nil {
			return
		}
	}
}

// idleReader resets the idle timer after each read.
type idleReader struct {
	io.Reader
	silence *time.Timer
}

func (r idleReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.silence.Reset(standbySilence)
	return n, err
}
