package enroll

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// AuthorityConfig configures an [Authority]. All fields except Silent, Changed, Now and Logger are required.
type AuthorityConfig struct {
	Dir       string // the control plane's data directory
	ClusterID string
	Journal   Journal
	// Silent means that the control plane serves plain HTTP to other hosts, and so does not authenticate itself.
	Silent bool
	// Alive returns the current workers.
	Alive func(context.Context) ([]entropy.WorkerInfo, error)
	// Changed, if not nil, is called when a new CA takes effect.
	Changed func()
	Now     func() time.Time // nil means time.Now
	Logger  *slog.Logger     // nil discards
}

// Authority manages the control plane's certificate authority. The journal records which CA is active and who
// rotated it; the files on disk are reconciled with the journal, even after a crash. It implements [api.Authority]
// and is safe for concurrent use.
type Authority struct {
	*identity.Succession
	conf AuthorityConfig

	mu     sync.Mutex // held while a phase is journaled
	record *auth.AuthorityRecord

	versionMu sync.Mutex                  // never held for long, because heartbeats need this lock
	newest    uint64                      // version of the latest rotation phase
	held      map[entropy.WorkerID]uint64 // the version that each worker last reported
}

var _ api.Authority = (*Authority)(nil)

// OpenAuthority opens the certificate authority, creating it on the first start.
func OpenAuthority(ctx context.Context, conf AuthorityConfig) (*Authority, error) {
	if conf.Now == nil {
		conf.Now = time.Now
	}
	conf.Logger = cmp.Or(conf.Logger, slog.New(slog.DiscardHandler))
	if conf.Changed == nil {
		conf.Changed = func() {}
	}
	a := &Authority{conf: conf, record: new(auth.AuthorityRecord), held: map[entropy.WorkerID]uint64{}}
	err := conf.Journal.Documents(ctx, auth.KindAuthority, func(d core.Document) error {
		a.record = d.(*auth.AuthorityRecord)
		return nil
	})
	if err != nil {
		return nil, err
	}
	a.newest = a.record.Version
	a.Succession, err = identity.OpenSuccession(conf.Dir, conf.ClusterID, a.record.Pin, a.record.Next, conf.Now())
	return a, err
}

// Proof returns the CA pin and certificate that authenticate the control plane. Both are "" if Silent is set.
func (a *Authority) Proof() (pin, certificate string) {
	if a.conf.Silent {
		return "", ""
	}
	return a.Pin(), a.PEM()
}

// addCurrentCA adds the current CA to a join response.
func (a *Authority) addCurrentCA(answer *auth.Joined) {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, answer.CA = a.Proof()
	answer.Authority = a.record.Version
}

// version returns the CA version, which increases whenever a CA rotation starts or finishes.
func (a *Authority) version() uint64 {
	a.versionMu.Lock()
	defer a.versionMu.Unlock()
	return a.newest
}

// recordVersion records the CA version that a worker reported, and returns the current version.
func (a *Authority) recordVersion(worker entropy.WorkerID, version uint64) uint64 {
	a.versionMu.Lock()
	defer a.versionMu.Unlock()
	a.held[worker] = version
	return a.newest
}

// Rotate implements [api.Authority]. Repeating a completed phase has no effect.
func (a *Authority) Rotate(ctx context.Context, r auth.AuthorityRotationRequest) (auth.AuthorityState, error) {
	if a.conf.Silent {
		return auth.AuthorityState{},
			entropy.Errorf(entropy.CodeConflict, "this control plane serves plain HTTP to other hosts and does not use a certificate authority").
				WithHint("start it without --insecure")
	}
	before, err := a.Pin(), error(nil)
	if r.Phase == auth.AuthorityStart {
		err = a.start(ctx)
	} else {
		err = a.finish(ctx)
	}
	if a.Pin() != before {
		a.conf.Changed()
	}
	if err != nil {
		return auth.AuthorityState{}, err
	}
	return a.State(ctx)
}

func (a *Authority) start(ctx context.Context) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.record.Next != "" {
		return nil
	}
	now := a.conf.Now()
	next, err := a.Prepare(now)
	if err != nil {
		return err
	}
	change, err := a.record.Start(a.Pin(), next, core.PrincipalFrom(ctx).String(), now)
	if err != nil {
		return err
	}
	return a.append(ctx, change)
}

func (a *Authority) finish(ctx context.Context) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.record.Version == 0:
		return entropy.Errorf(entropy.CodeConflict, "no CA rotation is in progress").WithHint("start one with: entropy ca rotate start")
	case a.record.Next != "":
		change, err := a.record.Finish(core.PrincipalFrom(ctx).String(), a.conf.Now())
		if err == nil {
			err = a.append(ctx, change)
		}
		if err != nil {
			return err
		}
	case a.Pin() == a.record.Pin:
		return nil // already finished
	}
	return a.Promote() // already journaled: if this fails, the next call or restart completes it
}

// append journals a rotation phase and applies it in memory.
func (a *Authority) append(ctx context.Context, change core.Change) error {
	if _, err := a.conf.Journal.Append(context.WithoutCancel(ctx), change); err != nil {
		return err
	}
	a.record = change.State.(*auth.AuthorityRecord)
	a.versionMu.Lock()
	a.newest = a.record.Version
	a.versionMu.Unlock()
	a.conf.Logger.Warn("the cluster's CA rotation advanced", "event", change.Events[0].Type,
		"in_force", a.record.Pin, "next", a.record.Next, "by", core.PrincipalFrom(ctx))
	return nil
}

// State implements [api.Authority].
func (a *Authority) State(ctx context.Context) (auth.AuthorityState, error) {
	workers, err := a.conf.Alive(ctx)
	if err != nil {
		return auth.AuthorityState{}, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.record
	s := auth.AuthorityState{Pin: a.Pin(), NotAfter: a.NotAfter().UTC(), Next: r.Next, StartedBy: r.StartedBy, FinishedBy: r.FinishedBy,
		Former: append([]auth.FormerAuthority{}, r.Former...), Waiting: []entropy.WorkerID{}}
	if r.Version > 0 {
		s.StartedAt = &r.StartedAt
	}
	if !r.FinishedAt.IsZero() {
		s.FinishedAt = &r.FinishedAt
	}
	a.versionMu.Lock()
	defer a.versionMu.Unlock()
	for i := range workers {
		if id := workers[i].ID; workers[i].State == jobs.WorkerAlive && r.Version > 0 && a.held[id] != r.Version {
			s.Waiting = append(s.Waiting, id)
		}
	}
	slices.Sort(s.Waiting)
	return s, nil
}
