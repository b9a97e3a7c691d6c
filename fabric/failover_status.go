package fabric

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// followerFile records the asynchronous standby, so that it is missed after a restart too.
const followerFile = "standby.seen"

// followerSilence is how long an asynchronous standby may go without a report.
const followerSilence = 10 * time.Second

// follower is what a control plane knows of its asynchronous standby.
type follower struct {
	dir string
	log *slog.Logger

	mu      sync.Mutex
	streams int // open ones
	host    string
	seen    time.Time // its last report; zero: it sends none, or has no whole copy yet
}

// report records that the standby has stored what it was sent.
func (f *follower) report(r entropy.StandbyReport) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.Host = r.Host[:min(len(r.Host), 255)]; r.Host != f.host {
		f.save(r)
	}
	f.host, f.seen = r.Host, time.Now().UTC()
}

func (f *follower) save(r entropy.StandbyReport) {
	if err := note.Write(f.dir, followerFile, r); err != nil {
		f.log.Warn("cannot record the standby; after a restart it would not be missed", "error", err)
	}
}

// count notes that a stream to a standby has begun (1) or ended (-1).
func (f *follower) count(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if known, _ := note.Read[entropy.StandbyReport](f.dir, followerFile); known == nil { // a damaged one names no host
		f.save(entropy.StandbyReport{})
	}
	f.streams += n
}

// status says whether the standby could take over; nil if there is none.
func (f *follower) status() *entropy.FailoverStatus {
	known, _ := note.Read[entropy.StandbyReport](f.dir, followerFile) // a damaged one names no host
	if known == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	s, standby := &entropy.FailoverStatus{Standby: known.Host}, "the standby"
	if known.Host != "" {
		standby += " on " + known.Host
	}
	if !f.seen.IsZero() {
		s.SeenAt = new(f.seen)
	}
	switch {
	case f.streams == 0:
		s.Problem = standby + " is not connected; start it, or restart this control plane without --allow-standby if it was retired"
	case f.seen.IsZero():
		s.Problem = standby + " has not reported a complete copy; it is still copying, or runs an older release"
	case time.Since(f.seen) > followerSilence:
		s.Problem = standby + " has stored nothing since " + f.seen.Format(time.RFC3339)
	}
	s.Ready = s.Problem == ""
	return s
}

// addFailover adds the state of the failover, and its alarm, to a status.
func (c *Control) addFailover(ctx context.Context, st *entropy.Status) {
	if c.cfg.pair != nil {
		st.Failover = c.cfg.pair.plane.Status()
	}
	if f := st.Failover; f != nil && f.Ready {
		f.Problem = c.strandedWorkers(ctx)
		f.Ready = f.Problem == ""
	}
	if st.Failover == nil && c.cfg.AllowStandby {
		st.Failover = c.follower.status()
	}
	if st.Failover != nil && !st.Failover.Ready {
		alarms.Add(st, alarms.New(alarms.Failover, "", "a failover would not work now: %s", st.Failover.Problem))
	}
}

// strandedWorkers names the live workers that might not follow a failover of the pair, or returns "".
func (c *Control) strandedWorkers(ctx context.Context) string {
	workers, err := c.system.Workers(ctx)
	if err != nil {
		return "cannot list the workers: " + err.Error()
	}
	names := make(map[string][]string) // by obstacle
	for i := range workers {
		w := &workers[i]
		if why := c.server.FailoverObstacle(w); why != "" && w.State == entropy.WorkerAlive {
			names[why] = append(names[why], string(w.ID))
		}
	}
	var problems []string
	for _, why := range slices.Sorted(maps.Keys(names)) {
		problems = append(problems, fmt.Sprintf("%s might not follow (%s): %s", human.Count(len(names[why]), "worker"), human.Some(names[why], 5), why))
	}
	return strings.Join(problems, "; ")
}
