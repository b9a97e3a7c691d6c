package backup

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
)

// guard holds the state that a [Ship] needs to run its [Checks].
type guard struct {
	ctx      context.Context // the context of background work
	stop     context.CancelFunc
	found    chan damage      // damage found in the background by Checks.scrubFiles
	scrubbed time.Time        // when database pages were last verified
	asked    time.Time        // when the missing files were last passed to Checks.Lost
	withheld map[string]error // damaged or lost files that are not replicated, so the standby keeps its copy
	removed  map[string]bool  // missing files that Checks.Lost has yet to classify as lost or deleted on purpose
	verdict  chan verdict     // delivers the result of a background call to Checks.Lost; nil if none is pending
}

// verdict is the result of [Checks.Lost].
type verdict struct {
	gone, lost []string
	err        error
}

func (s *Ship) startGuard() {
	ctx, stop := context.WithCancel(context.Background())
	s.guard = guard{ctx: ctx, stop: stop, found: make(chan damage), withheld: make(map[string]error), removed: make(map[string]bool)}
	if s.Checks != nil {
		s.background.Go(func() { s.Checks.scrubFiles(ctx, s.Dir, s.guard.found) })
	}
}

// keepAlive runs a slow function that writes nothing to the stream. Meanwhile it sends spaces as keepalives, which a
// receiver skips before the next record.
func (s *Ship) keepAlive(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- work(ctx) }()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(time.Second / 2):
		}
		_ = s.w.WriteByte(' ') // flush returns the error
		if err := s.flush(); err != nil {
			cancel()
			<-done //nolint:errcheck // it was canceled
			return err
		}
	}
}

// removalDelay delays the replication of deletions. If the whole data directory is being deleted, the databases
// disappear in that time, which ends the stream before the standby deletes anything.
const removalDelay = 2 * time.Second

// confirmRemovals takes the files that have just disappeared, and returns the files that the standby may now delete. A
// file that Checks.Guarded selects is returned only once Checks.Lost has confirmed that it is no longer needed. That
// check may read the whole journal, so after the first round it runs in the background and a later call returns its
// result.
func (s *Ship) confirmRemovals(ctx context.Context, gone []string) (confirmed []string, err error) {
	g := &s.guard
	for _, rel := range gone {
		if s.Checks.guards(rel) {
			g.removed[rel] = true
		} else {
			confirmed = append(confirmed, rel)
		}
	}
	if time.Since(g.asked) > time.Minute { // recheck the missing files, whose jobs may have been removed since
		g.asked = time.Now()
		for rel, why := range g.withheld {
			if errors.Is(why, errMissing) {
				g.removed[rel] = true
			}
		}
	}
	var v verdict
	switch {
	case len(g.verdict) > 0:
		v, g.verdict = <-g.verdict, nil
	case len(g.removed) == 0 || g.verdict != nil:
	case !s.firstRoundDone:
		v.gone = slices.Collect(maps.Keys(g.removed))
		v.err = s.keepAlive(ctx, func(ctx context.Context) (err error) {
			v.lost, err = s.Checks.Lost(ctx, v.gone)
			return err
		})
	default:
		later, to := verdict{gone: slices.Collect(maps.Keys(g.removed))}, make(chan verdict, 1)
		g.verdict = to
		s.background.Go(func() {
			if later.err = retry.Sleep(g.ctx, removalDelay); later.err == nil {
				later.lost, later.err = s.Checks.Lost(g.ctx, later.gone)
			}
			to <- later
		})
	}
	for _, rel := range v.lost {
		if _, back := s.have[rel]; !back {
			g.withheld[rel] = errMissing
		}
		delete(g.removed, rel)
	}
	for _, rel := range v.gone {
		if g.removed[rel] {
			confirmed = append(confirmed, rel)
			delete(g.removed, rel)
			delete(g.withheld, rel)
		}
	}
	return confirmed, v.err
}

// ignores reports whether err is a permission error for a file that Checks.Guarded considers unimportant. The control
// plane cannot use such a file either, so it need not be replicated.
func (s *Ship) ignores(rel string, err error) bool {
	return errors.Is(err, fs.ErrPermission) && s.Checks != nil && !s.Checks.Guarded(rel)
}

// maySend reports whether a plain file may be replicated, which a file found damaged may not. If the damaged file is
// one such as an encryption key and the standby has no copy, maySend returns an error, because the standby would be
// useless without it.
func (s *Ship) maySend(ctx context.Context, rel string) (bool, error) {
	g := &s.guard
	_, theirs := s.have[rel]
	theirs = theirs || g.removed[rel] || g.withheld[rel] != nil
	if !s.Checks.guards(rel) || s.firstRoundDone && !theirs {
		return true, nil
	}
	var why error
	if err := s.keepAlive(ctx, func(ctx context.Context) error {
		why = s.Checks.verifyFile(ctx, s.Dir, rel)
		return ctx.Err()
	}); err != nil {
		return false, err
	}
	switch delete(g.removed, rel); {
	case why == nil:
		delete(g.withheld, rel)
	case theirs:
		g.withheld[rel] = why
	case !namedByContent(rel):
		return false, s.Checks.report(rel, why)
	}
	return why == nil, nil
}

// audit verifies the next few database pages, and reports the damaged or lost files that are withheld from replication.
func (s *Ship) audit() error {
	g := &s.guard
	select {
	case d := <-g.found:
		if _, theirs := s.have[d.rel]; theirs {
			g.withheld[d.rel] = d.why
		}
	default:
	}
	for rel, why := range g.withheld {
		_ = s.Checks.report(rel, why) // replication continues without the file
	}
	if time.Since(g.scrubbed) < scrubInterval {
		return nil
	}
	g.scrubbed = time.Now()
	for rel, t := range s.tails {
		if t.database == nil {
			continue
		}
		if err := t.sums.scrub(t, scrubBytes); err != nil {
			return s.Checks.report(rel, err)
		}
	}
	return nil
}
