package homes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	trimInterval = time.Minute
	// restFactor is how many times longer the pause after measuring is than the measuring itself, at least.
	restFactor = 100
	// settleTime is how long after Use a home is still measured, because a granted job may wait before it starts.
	settleTime = 2 * time.Minute
)

// usage is the state of one home. It is guarded by Store.mu.
type usage struct {
	used    time.Time // when a job last used it; zero if it has been measured since
	warning string    // for every job, while the home exceeds the limit
	removed []string  // the removed caches that no job has reported yet
}

// Use notes that a job of an account is about to start. It returns a note for the job's owner, or "".
func (s *Store) Use(a jobs.Account) (note string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.usage[a]
	if u == nil {
		u = new(usage)
		s.usage[a] = u
	}
	if len(u.removed) > 0 {
		note = fmt.Sprintf("HOME exceeded this worker's limit of %s, so these caches were removed: %s", human.Size(s.conf.Limit), human.Some(u.removed, 10))
	}
	u.used, u.removed = time.Now(), nil
	return strings.Trim(note+"; "+u.warning, "; ")
}

// Run keeps the homes within their limit until ctx ends. It does not read homes that no job uses.
func (s *Store) Run(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		s.trimUsed(ctx)
		_ = retry.Sleep(ctx, min(max(trimInterval, restFactor*time.Since(began)), time.Hour))
	}
}

func (s *Store) trimUsed(ctx context.Context) {
	for _, a := range s.takeUsed() {
		as := s.Account(a)
		busy := inUse(&as) // asked first, because a job may write and end during the measuring
		size, removed, err := s.trim(ctx, &as)
		s.report(a, size, removed, busy || err != nil)
		if err != nil && !errors.Is(err, unix.EWOULDBLOCK) && ctx.Err() == nil {
			s.conf.Logger.Warn("cannot remove caches from a home directory", slog.String("home", as.Home), slog.Any("error", err))
		}
	}
}

// takeUsed returns the accounts whose homes may have grown.
func (s *Store) takeUsed() (list []jobs.Account) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for a, u := range s.usage {
		if !u.used.IsZero() {
			list = append(list, a)
		}
		if time.Since(u.used) > settleTime {
			u.used = time.Time{}
		}
	}
	return list
}

func inUse(as *runas.Account) bool {
	unlock, err := lock(as, unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		unlock()
	}
	return errors.Is(err, unix.EWOULDBLOCK)
}

// trim removes caches until a home is within the limit, and returns its remaining size. It fails with EWOULDBLOCK if
// it should remove some, but a job is running. New jobs wait only while the caches are renamed.
func (s *Store) trim(ctx context.Context, as *runas.Account) (size int64, removed []string, err error) {
	var caches []cache
	err = as.Do(func() (err error) {
		_ = emptyTrash(as.Home) // left by a crash; what remains is counted
		size, caches, err = measure(ctx, as.Home)
		return err
	})
	if err != nil || size <= s.conf.Limit || len(caches) == 0 {
		return size, nil, err
	}
	oversized := func(c cache) int64 { return min(1, c.size/s.conf.Limit) } // it must go anyway, which may spare the others
	slices.SortStableFunc(caches, func(a, b cache) int { return int(oversized(b) - oversized(a)) })
	unlock, err := lock(as, unix.LOCK_EX|unix.LOCK_NB)
	if err != nil {
		return size, nil, err
	}
	err = as.Do(func() (failed error) {
		for i := 0; i < len(caches) && size > s.conf.Limit; i++ {
			if err := moveToTrash(as.Home, caches[i].path); err != nil {
				failed = err
				continue
			}
			size, removed = size-caches[i].size, append(removed, "~/"+caches[i].path)
		}
		return failed
	})
	unlock()
	return size, removed, errors.Join(err, as.Do(func() error { return emptyTrash(as.Home) }))
}

// report logs the result of trimming a home, and keeps it for the account's next job.
func (s *Store) report(a jobs.Account, size int64, removed []string, again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u, log := s.usage[a], s.conf.Logger.With(slog.String("home", s.Account(a).Home), slog.String("limit", human.Size(s.conf.Limit)))
	if again {
		u.used = time.Now()
	}
	if u.removed = append(u.removed, removed...); len(removed) > 0 {
		log.Warn("removed caches from a home directory that exceeded --home-size", slog.String("caches", human.Some(removed, 100)))
	}
	if size <= s.conf.Limit {
		u.warning = ""
		return
	}
	if u.warning == "" {
		log.Warn("a home directory exceeds --home-size, with files that are in use or are not caches", slog.String("size", human.Size(size)))
	}
	u.warning = fmt.Sprintf("HOME has %s, more than this worker's limit of %s; delete files there, or its caches will be removed between jobs",
		human.Size(size), human.Size(s.conf.Limit))
}
