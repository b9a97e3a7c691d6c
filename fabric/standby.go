package fabric

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/persistence"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// standby returns who keeps standbys up to date; nil when there may be none.
func (c *Control) standby() api.Standby {
	if !c.cfg.AllowStandby {
		return nil
	}
	return c.ship
}

// ship sends a standby what it lacks, and then each change, until ctx ends.
func (c *Control) ship(ctx context.Context, have io.Reader, w io.Writer, flush func() error) error {
	s := &backup.Ship{Dir: c.cfg.DataDir, Journal: JournalFile, Without: notBackedUp, Flush: flush,
		Position: func() string { return c.position().String() }}
	if err := json.NewDecoder(have).Decode(&s.Have); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "the standby's file list is not valid: %v", err)
	}
	c.cfg.Logger.Info("a standby follows", "files", len(s.Have))
	err := s.To(ctx, w)
	c.cfg.Logger.Info("the standby is gone", "error", err)
	return err
}

// standbySilence is how long a standby hears nothing before it connects anew.
const standbySilence = time.Minute

// RunStandby keeps a copy of the data directory of the control plane that a client speaks
// to, until ctx ends. Told is called with how far the copy is, and with why it is not
// getting any further; err is nil with a commit. [Promote] has the copy take over:
// RunStandby then returns [ErrPromoted], and its caller opens a control plane on the directory.
func RunStandby(ctx context.Context, client *entropy.Client, dir string, told func(c backup.Commit, err error)) (err error) {
	d, err := persistence.OpenDir(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := backup.CheckRestored(dir); err != nil {
		return err
	}
	if state, err := backup.ReadState(dir); err != nil {
		return err
	} else if state == nil {
		if left, err := backup.Stamps(dir); err != nil || len(left) > 0 {
			return errors.Join(err, entropy.Errorf(entropy.CodeConflict, "%s is not empty and is not a standby's data directory", dir).WithHint("set --data to a new directory; if this one was promoted, start it with: entropy control --data %s", dir))
		}
	}
	if err := removeNote(dir, promoteFile); err != nil { // whoever left it waits no more
		return err
	}
	following, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		if awaitNote(following, dir, promoteFile) == nil {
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
	return errors.Join(ErrPromoted, removeNote(dir, promoteFile), writeNote(dir, promotedFile, pos))
}

// keepFollowing connects again and again, until ctx ends or that cannot help.
func keepFollowing(ctx context.Context, client *entropy.Client, dir string, told func(backup.Commit, error)) error {
	for {
		err := follow(ctx, client, dir, told)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // it was told to end
		}
		if code := entropy.ErrorCode(err); code == entropy.CodeForbidden || code == entropy.CodeNotFound || code == entropy.CodeInvalid || code == entropy.CodeDiskFull {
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
	if err := writeNote(dir, followedFile, followed{Server: client.Server()}); err != nil {
		return err
	}
	err = backup.Receive(ctx, dir, heard{stream, silence}, func(c backup.Commit) { told(c, nil) })
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// heard puts off the silence with all that comes.
type heard struct {
	io.Reader
	silence *time.Timer
}

func (h heard) Read(p []byte) (int, error) {
	n, err := h.Reader.Read(p)
	h.silence.Reset(standbySilence)
	return n, err
}
