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
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// standbyIdleTimeout is how long a standby may receive no data before it reconnects.
const standbyIdleTimeout = time.Minute

// RunStandby replicates the data directory of the client's control plane into cfg.DataDir, until ctx ends. cfg is the
// configuration that the standby would use after a promotion; the primary's status lists any settings that differ.
// RunStandby calls told with each stored commit and a nil error, or with the error that interrupted replication. After
// [Promote], it returns [ErrPromoted], and the caller should open a control plane on the directory.
func RunStandby(ctx context.Context, client *entropy.Client, cfg ControlConfig, told func(c backup.Commit, err error)) error {
	return (&standby{client: client, data: cfg.replica(), onProgress: told, settings: cfg.withDefaults().recentSettings(func() bool { return false })}).run(ctx)
}

// standby is an asynchronous standby.
type standby struct {
	client     *entropy.Client
	data       replica.Dir
	onProgress func(backup.Commit, error)
	settings   func() replica.Settings
	damaged    map[string]bool // files to fetch again
}

func (s *standby) run(ctx context.Context) (err error) {
	dir := s.data.Path
	s.damaged = make(map[string]bool)
	d, err := openStandby(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if err := note.Remove(dir, promoteFile); err != nil { // a leftover request is stale
		return err
	}
	following, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		if note.Await(following, dir, promoteFile) == nil {
			stop(ErrPromoted)
		}
	}()
	if err := s.keepFollowing(following); !errors.Is(context.Cause(following), ErrPromoted) {
		return err
	}
	pos, err := promoteLocked(ctx, dir)
	if err != nil {
		return err
	}
	return errors.Join(ErrPromoted, note.Remove(dir, promoteFile), note.Write(dir, promotedFile, pos))
}

// openStandby locks dir, which must be new or belong to an asynchronous standby. It returns [ErrPromoted] if that
// standby has already taken over.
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

// keepFollowing reconnects until ctx ends or an error is permanent.
func (s *standby) keepFollowing(ctx context.Context) error {
	for {
		err := s.follow(ctx)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // it was told to end
		}
		if code := entropy.ErrorCode(err); code == entropy.CodeForbidden ||
			code == entropy.CodeNotFound || code == entropy.CodeInvalid || code == entropy.CodeDiskFull {
			return err
		}
		if errors.Is(err, errStandbyChanged) {
			continue
		}
		s.onProgress(backup.Commit{}, err)
		select {
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
			return nil
		}
	}
}

// errStandbyChanged ends the replication stream when the result of standby.describe changes. The standby then
// reconnects, and its new request carries the current values.
var errStandbyChanged = errors.New("the standby's settings or kept copies have changed")

// describe returns the standby's settings, and the paths of the copies that it saved before its data was overwritten.
func (s *standby) describe() standbyCopy {
	return standbyCopy{Kept: s.data.Kept(), Settings: s.settings()}
}

// receiver returns the receiver for a replication stream. The arguments "have" and "mine" must be the values sent in
// its request.
func (s *standby) receiver(ctx context.Context, have []backup.Stamp, mine standbyCopy, stored chan struct{}) *backup.Receiver {
	first := true
	return &backup.Receiver{Dir: s.data.Path, Have: have, Pages: mine.Pages,
		Checks: s.data.Checks(func(rel string, _ error) { s.damaged[rel] = true }),
		Accept: func(c backup.Commit) (err error) {
			if first && c.Note == keepNote {
				_, err = s.data.Keep(ctx)
			}
			first = false
			return err
		},
		Stored: func(c backup.Commit) error {
			clear(s.damaged)
			s.onProgress(c, nil)
			if now := s.describe(); now.Settings != mine.Settings || !slices.Equal(now.Kept, mine.Kept) {
				return errStandbyChanged
			}
			retry.Wake(stored)
			return nil
		}}
}

// follow connects to the control plane and replicates until the stream ends.
func (s *standby) follow(ctx context.Context) error {
	client, dir, mine := s.client, s.data.Path, s.describe()
	cluster, err := sameCluster(ctx, client, dir)
	if err != nil {
		return err
	}
	state, err := backup.Recover(dir)
	if err != nil {
		return err
	}
	if state != nil && state.Whole { // a control plane that came back from an older snapshot must not overwrite this copy
		noted := replica.HistoryAt(state.Position)
		client.Saw(replica.Position(noted))
		read, _ := s.data.History(ctx) // ignore damage, which replication repairs
		mine.History = cmp.Or(read, noted)
	}
	var have []backup.Stamp
	if have, mine.Pages, err = s.data.Holdings(s.damaged); err != nil {
		return err
	}
	var request bytes.Buffer
	out := json.NewEncoder(&request)
	if err := errors.Join(out.Encode(append([]backup.Stamp{}, have...)), out.Encode(mine)); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(standbyIdleTimeout, func() { cancel(fmt.Errorf("no data received for %s", standbyIdleTimeout)) })
	defer silence.Stop()
	stream, err := client.Standby(ctx, bytes.NewReader(request.Bytes()))
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // it was only read
	if err := note.Write(dir, followedFile, followed{Server: client.Server(), Cluster: cluster}); err != nil {
		return err
	}
	stored := make(chan struct{}, 1)
	go reportStandby(ctx, client, stored)
	err = s.receiver(ctx, have, mine, stored).From(ctx, idleReader{stream, silence})
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// sameCluster returns the control plane's cluster ID, or an error if dir is a copy of another cluster.
func sameCluster(ctx context.Context, client *entropy.Client, dir string) (string, error) {
	status, err := client.Status(ctx)
	if err != nil {
		return "", err
	}
	var mine string
	if old, _ := note.Read[followed](dir, followedFile); old != nil { // if the file is damaged, the cluster ID stays unknown
		mine = old.Cluster
	}
	if token, err := os.ReadFile(filepath.Join(dir, WorkerTokenFile)); err == nil && mine == "" { // earlier releases did not record the cluster
		credential, _ := identity.Parse(strings.TrimSpace(string(token))) // if the token is damaged, the cluster ID stays unknown
		mine = credential.Cluster
	}
	if mine != "" && mine != status.ClusterID {
		return "", entropy.Errorf(entropy.CodeInvalid, "%s is a copy of cluster %s, but %s serves cluster %s; use a new --data directory",
			dir, mine, client.Server(), status.ClusterID)
	}
	return status.ClusterID, nil
}

// reportStandby tells the control plane that the standby is storing commits, at most once every two seconds.
func reportStandby(ctx context.Context, client *entropy.Client, stored <-chan struct{}) {
	host, _ := os.Hostname() // only for display
	for {
		select {
		case <-stored:
		case <-ctx.Done():
			return
		}
		_ = client.ReportStandby(ctx, core.StandbyReport{Host: host}) // more reports follow
		if retry.Sleep(ctx, 2*time.Second) != nil {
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
	r.silence.Reset(standbyIdleTimeout)
	return n, err
}
