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
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/discovery"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// keyGrace is how long a rotation waits for live workers to confirm a step before it continues without them.
	// Workers learn of a step with their next heartbeat.
	keyGrace = time.Minute
	// rotationPollInterval is how often a rotation checks whether it can advance.
	rotationPollInterval = 200 * time.Millisecond
)

// KeyringConfig configures a [Keyring]. All fields except Now and Logger are required.
type KeyringConfig struct {
	Path    string // the keyring file
	Journal Journal
	// Alive returns the workers that a rotation waits for.
	Alive func(context.Context) ([]entropy.WorkerInfo, error)
	// Use is called with each new keyring after it is saved.
	Use    func(identity.Keyring)
	Now    func() time.Time // nil means time.Now
	Logger *slog.Logger     // nil discards
}

// Keyring manages the keys that all members share. A rotation's state is on disk, so it resumes after a restart: the
// journal records the request, and the keyring file records the progress. Keyring implements [api.Keys].
type Keyring struct {
	conf  KeyringConfig
	grace time.Duration
	begun chan struct{} // signaled when a rotation starts

	mu            sync.Mutex
	ring          identity.Keyring
	record        *auth.KeyringRecord
	since         time.Time                   // start of the current stage, or of this process if later
	held          map[entropy.WorkerID]uint64 // the version that each worker last reported
	local         map[entropy.WorkerID]bool   // in-process workers, which hold no keys of their own
	behind        map[entropy.WorkerID]bool   // workers that this rotation stopped waiting for
	discoveryKeys map[discovery.KeyID][]byte  // discovery keys that members may use
}

var _ api.Keys = (*Keyring)(nil)

// OpenKeyring loads the keyring from its file and the rotation state from the journal.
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
	k := &Keyring{conf: conf, grace: keyGrace, begun: make(chan struct{}, 1), record: new(auth.KeyringRecord),
		held: map[entropy.WorkerID]uint64{}, local: map[entropy.WorkerID]bool{}, behind: map[entropy.WorkerID]bool{}}
	err = conf.Journal.Documents(ctx, auth.KindKeyring, func(d core.Document) error {
		k.record = d.(*auth.KeyringRecord)
		return nil
	})
	if err == nil && errors.Is(missing, fs.ErrNotExist) {
		ring, err = k.replace(ctx, ring)
	}
	if err != nil {
		return nil, err
	}
	k.activate(ring)
	return k, nil
}

// replace is called with a newly generated keyring if the keyring file was missing. It saves the keyring with a version
// that no worker can hold, so that all workers fetch it. On the first start there are no workers, and it does nothing.
func (k *Keyring) replace(ctx context.Context, made identity.Keyring) (identity.Keyring, error) {
	workers, err := k.conf.Journal.Workers(ctx)
	if err != nil || len(workers) == 0 {
		return made, err
	}
	made.Version = max(k.record.From, 1) + 6 // each rotation adds 3, so this is one whole rotation beyond the last one
	k.conf.Logger.Warn("the cluster key is missing; joined workers will fetch a new one and are not visible to gossip until then", "file", k.conf.Path,
		"next", "if the file is lost, do nothing; otherwise restore it from the same backup as the journal and restart")
	return made, identity.SaveKeyring(k.conf.Path, made)
}

// SetGrace sets how long a rotation step waits for workers. The default is one minute.
func (k *Keyring) SetGrace(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.grace = d
}

// activate makes a keyring the current one.
func (k *Keyring) activate(ring identity.Keyring) {
	k.ring, k.since = ring, k.conf.Now()
	k.discoveryKeys = map[discovery.KeyID][]byte{}
	for _, key := range slices.Concat(ring.Derive(identity.Discovery), ring.DeriveRetired(identity.Discovery)) {
		k.discoveryKeys[discovery.IDOf(key)] = key
	}
}

// Current returns the keyring.
func (k *Keyring) Current() identity.Keyring {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ring
}

// DiscoveryKey returns the members' discovery key with the given ID, or nil. It includes retired keys, for members
// that were offline during a rotation.
func (k *Keyring) DiscoveryKey(id discovery.KeyID) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.discoveryKeys[id]
}

// recordVersion records the keyring version that a worker holds, and returns the current version.
func (k *Keyring) recordVersion(worker entropy.WorkerID, version uint64) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held[worker] = version
	return k.ring.Version
}

// Exempt marks a worker as running in this process. It shares the keys, so rotations do not wait for it.
func (k *Keyring) Exempt(worker entropy.WorkerID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.local[worker] = true
}

// Local reports whether a worker runs in this process.
func (k *Keyring) Local(worker entropy.WorkerID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.local[worker]
}

// Rotate implements [api.Keys]. While a rotation is under way it starts no other.
func (k *Keyring) Rotate(ctx context.Context) (auth.KeyRotation, error) {
	k.mu.Lock()
	if !k.record.Rotating {
		change, err := k.record.Start(k.ring.Version, core.PrincipalFrom(ctx).String(), k.conf.Now())
		if err == nil {
			err = k.append(ctx, change)
		}
		if err != nil {
			k.mu.Unlock()
			return auth.KeyRotation{}, err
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
func (k *Keyring) Rotation(ctx context.Context) (auth.KeyRotation, error) {
	workers, err := k.conf.Alive(ctx)
	if err != nil {
		return auth.KeyRotation{}, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	r := auth.KeyRotation{Stage: k.ring.Stage(), Version: k.ring.Version, Waiting: []entropy.WorkerID{}, Behind: []entropy.WorkerID{}}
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
		if workers[i].State == jobs.WorkerAlive && !k.local[id] && k.held[id] != k.ring.Version {
			list = append(list, id)
		}
	}
	slices.Sort(list)
	return list
}

// Run drives rotations until ctx ends.
func (k *Keyring) Run(ctx context.Context) {
	for {
		var look <-chan time.Time // nil unless a rotation is under way
		if k.rotating() {
			look = time.After(rotationPollInterval)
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

// advance performs the next step of a rotation once all live workers have confirmed the previous one, or the grace
// period has passed.
func (k *Keyring) advance(ctx context.Context) {
	if !k.rotating() {
		return
	}
	workers, err := k.conf.Alive(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.record.Rotating {
		return // another call finished the rotation in the meantime
	}
	if k.ring.Version == k.record.From+3 { // crashed after the last step, before journaling it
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

// step saves the next keyring and then activates it. If saving fails, the next call of advance retries.
func (k *Keyring) step(ctx context.Context) {
	next := k.ring.Next()
	if err := identity.SaveKeyring(k.conf.Path, next); err != nil {
		k.conf.Logger.Error("cannot save the cluster keys; the key rotation is waiting", "error", err)
		return
	}
	k.activate(next)
	k.conf.Use(next)
	k.conf.Logger.Info("a step of the rotation of the cluster's keys", "stage", next.Stage(), "keyring", next.Version)
	if next.Stage() == auth.KeysSettled {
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

// append journals a change to the record and applies it in memory.
func (k *Keyring) append(ctx context.Context, change core.Change) error {
	if _, err := k.conf.Journal.Append(context.WithoutCancel(ctx), change); err != nil {
		return err
	}
	k.record = change.State.(*auth.KeyringRecord)
	return nil
}
