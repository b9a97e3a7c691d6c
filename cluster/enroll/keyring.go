package enroll

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/discovery"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// keyGrace is how long a step of a rotation waits for live workers that have not
	// confirmed the one before. A worker learns of a step by its next heartbeat.
	keyGrace = time.Minute
	// keyLook is how often a rotation looks whether it may go on.
	keyLook = 200 * time.Millisecond
)

// KeyringConfig says where a [Keyring] is and whom it tells. All but Now and Logger
// is required.
type KeyringConfig struct {
	Path    string // of the keyring's file
	Journal Journal
	// Alive returns the workers that a rotation waits for.
	Alive func(context.Context) ([]entropy.WorkerInfo, error)
	// Use is told of every new keyring, after it is on disk.
	Use    func(identity.Keyring)
	Now    func() time.Time // nil means time.Now
	Logger *slog.Logger     // nil discards
}

// Keyring is the control plane's hand on the keys that all members share. A
// rotation is driven by what is on disk: the journal says that one was asked for,
// and the keyring's file how far it is, so that a restart goes on where it was.
// It implements [api.Keys].
type Keyring struct {
	conf  KeyringConfig
	grace time.Duration
	begun chan struct{} // has a token when a rotation has begun

	mu     sync.Mutex
	ring   identity.Keyring
	record *entropy.KeyringRecord
	since  time.Time                   // when the stage began, or this process
	held   map[entropy.WorkerID]uint64 // the version that a worker said it holds
	local  map[entropy.WorkerID]bool   // workers in this process: they hold no keys
	behind map[entropy.WorkerID]bool   // workers that this rotation went on without
	asks   map[discovery.KeyID][]byte  // keys of members that look for the control plane
}

var _ api.Keys = (*Keyring)(nil)

// OpenKeyring loads the keyring and what the journal says of it.
func OpenKeyring(ctx context.Context, conf KeyringConfig) (*Keyring, error) {
	if conf.Now == nil {
		conf.Now = time.Now
	}
	conf.Logger = cmp.Or(conf.Logger, slog.New(slog.DiscardHandler))
	_, missing := os.Stat(conf.Path)
	ring, err := identity.LoadOrCreateKeyring(conf.Path)
	if err != nil {
		return nil, err
	}
	k := &Keyring{conf: conf, grace: keyGrace, begun: make(chan struct{}, 1), record: new(entropy.KeyringRecord),
		held: map[entropy.WorkerID]uint64{}, local: map[entropy.WorkerID]bool{}, behind: map[entropy.WorkerID]bool{}}
	err = conf.Journal.Documents(ctx, entropy.KindKeyring, func(d entropy.Document) error {
		k.record = d.(*entropy.KeyringRecord)
		return nil
	})
	if err == nil && errors.Is(missing, fs.ErrNotExist) {
		ring, err = k.replace(ctx, ring)
	}
	if err != nil {
		return nil, err
	}
	k.take(ring)
	return k, nil
}

// replace has the members fetch a keyring that was made in the place of a lost one: its
// version is none that a worker could hold. At the first start there is no worker.
func (k *Keyring) replace(ctx context.Context, made identity.Keyring) (identity.Keyring, error) {
	workers, err := k.conf.Journal.Workers(ctx)
	if err != nil || len(workers) == 0 {
		return made, err
	}
	made.Version = max(k.record.From, 1) + 6 // settled, and behind the newest rotation, which ends at 3 more
	k.conf.Logger.Warn("the cluster key is missing; joined workers will fetch a new one and are not visible to gossip until then", "file", k.conf.Path,
		"next", "if the file is lost, do nothing; otherwise restore it from the same backup as the journal and restart")
	return made, identity.SaveKeyring(k.conf.Path, made)
}

// SetGrace makes a rotation wait for a worker for another time than a minute.
func (k *Keyring) SetGrace(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.grace = d
}

// take makes a keyring the current one.
func (k *Keyring) take(ring identity.Keyring) {
	k.ring, k.since = ring, k.conf.Now()
	k.asks = map[discovery.KeyID][]byte{}
	for _, key := range slices.Concat(ring.Derive(identity.Discovery), ring.DeriveRetired(identity.Discovery)) {
		k.asks[discovery.IDOf(key)] = key
	}
}

// Current returns the keyring.
func (k *Keyring) Current() identity.Keyring {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ring
}

// DiscoveryKey returns the key of a member that looks for the control plane, also
// of one that was away while it was rotated; nil for a stranger's.
func (k *Keyring) DiscoveryKey(id discovery.KeyID) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.asks[id]
}

// heard notes which keyring a worker holds, and returns the version that it should.
func (k *Keyring) heard(worker entropy.WorkerID, version uint64) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held[worker] = version
	return k.ring.Version
}

// Exempt says that a worker shares this process, and with it the keys.
func (k *Keyring) Exempt(worker entropy.WorkerID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.local[worker] = true
}

// Local reports whether a worker shares this process.
func (k *Keyring) Local(worker entropy.WorkerID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.local[worker]
}

// Rotate implements [api.Keys]. While a rotation is under way it starts no other.
func (k *Keyring) Rotate(ctx context.Context) (entropy.KeyRotation, error) {
	k.mu.Lock()
	if !k.record.Rotating {
		change, err := k.record.Start(k.ring.Version, entropy.PrincipalFrom(ctx).String(), k.conf.Now())
		if err == nil {
			err = k.append(ctx, change)
		}
		if err != nil {
			k.mu.Unlock()
			return entropy.KeyRotation{}, err
		}
		k.behind = map[entropy.WorkerID]bool{}
		k.conf.Logger.Info("a rotation of the cluster's keys begins", "by", k.record.StartedBy, "keyring", k.ring.Version)
	}
	k.mu.Unlock()
	retry.Wake(k.begun)
	k.advance(ctx)
	return k.Rotation(ctx)
}

// Rotation implements [api.Keys].
func (k *Keyring) Rotation(ctx context.Context) (entropy.KeyRotation, error) {
	workers, err := k.conf.Alive(ctx)
	if err != nil {
		return entropy.KeyRotation{}, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	r := entropy.KeyRotation{Stage: k.ring.Stage(), Version: k.ring.Version, Waiting: []entropy.WorkerID{}, Behind: []entropy.WorkerID{}}
	if k.record.Version > 0 {
		r.StartedBy, r.StartedAt = k.record.StartedBy, &k.record.StartedAt
	}
	if k.record.Rotating {
		until := k.since.Add(k.grace).UTC()
		r.Until, r.Waiting = &until, k.waiting(workers)
		r.Behind = slices.AppendSeq(r.Behind, maps.Keys(k.behind))
	} else {
		r.Behind = append(r.Behind, k.record.Behind...)
	}
	slices.Sort(r.Behind)
	return r, nil
}

// waiting returns the live workers that do not hold the current keyring, sorted.
func (k *Keyring) waiting(workers []entropy.WorkerInfo) []entropy.WorkerID {
	list := []entropy.WorkerID{}
	for i := range workers {
		id := workers[i].ID
		if workers[i].State == entropy.WorkerAlive && !k.local[id] && k.held[id] != k.ring.Version {
			list = append(list, id)
		}
	}
	slices.Sort(list)
	return list
}

// Run drives rotations until ctx ends.
func (k *Keyring) Run(ctx context.Context) {
	for {
		var look <-chan time.Time // nil at rest
		if k.rotating() {
			look = time.After(keyLook)
		}
		select {
		case <-ctx.Done():
			return
		case <-k.begun:
		case <-look:
			k.advance(ctx)
		}
	}
}

// advance makes the next step of a rotation that is under way, if every live worker
// has taken the last one or its time is up.
func (k *Keyring) advance(ctx context.Context) {
	if !k.rotating() {
		return
	}
	workers, err := k.conf.Alive(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.record.Rotating {
		return // another call has finished it meanwhile
	}
	if k.ring.Version == k.record.From+3 { // a crash came between the last step and its record
		k.finish(ctx)
		return
	}
	if k.ring.Version > k.record.From {
		waiting := k.waiting(workers)
		late := k.conf.Now().Sub(k.since) >= k.grace
		if !late && (err != nil || len(waiting) > 0) {
			return
		}
		for _, id := range waiting {
			k.behind[id] = true
			k.conf.Logger.Warn("the cluster key rotation is continuing without a worker", "worker", id, "stage", k.ring.Stage())
		}
	}
	k.step(ctx)
}

func (k *Keyring) rotating() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.record.Rotating
}

// step makes one step: first on disk, then in use. What cannot be written is tried
// again.
func (k *Keyring) step(ctx context.Context) {
	next := k.ring.Next()
	if err := identity.SaveKeyring(k.conf.Path, next); err != nil {
		k.conf.Logger.Error("cannot save the cluster keys; the key rotation is waiting", "error", err)
		return
	}
	k.take(next)
	k.conf.Use(next)
	k.conf.Logger.Info("a step of the rotation of the cluster's keys", "stage", next.Stage(), "keyring", next.Version)
	if next.Stage() == entropy.KeysSettled {
		k.finish(ctx)
	}
}

// finish records the end of the rotation.
func (k *Keyring) finish(ctx context.Context) {
	change, err := k.record.Finish(k.ring.Version, slices.Sorted(maps.Keys(k.behind)), k.conf.Now())
	if err == nil {
		err = k.append(ctx, change)
	}
	if err != nil {
		k.conf.Logger.Error("cannot record the end of the cluster key rotation yet", "error", err)
	}
}

// append journals a change of the record and follows it.
func (k *Keyring) append(ctx context.Context, change entropy.Change) error {
	if _, err := k.conf.Journal.Append(context.WithoutCancel(ctx), change); err != nil {
		return err
	}
	k.record = change.State.(*entropy.KeyringRecord)
	return nil
}
