package fabric

import (
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
)

// followerFile records the asynchronous standby, so that it is missed after a restart too.
const followerFile = "standby.seen"

// followerSilence is how long an asynchronous standby may go without a report.
const followerSilence = 10 * time.Second

// follower is what a control plane knows of its asynchronous standby.
type follower struct {
	mu      sync.Mutex
	streams int // open ones
	host    string
	seen    time.Time // its last report; zero: it sends none, or has no whole copy yet
}

// standbyReport returns who takes a standby's reports; nil when there may be none.
func (c *Control) standbyReport() func(entropy.StandbyReport) {
	if !c.cfg.AllowStandby {
		return nil
	}
	return func(r entropy.StandbyReport) {
		f := &c.follower
		f.mu.Lock()
		defer f.mu.Unlock()
		if r.Host = r.Host[:min(len(r.Host), 255)]; r.Host != f.host {
			c.noteFollower(r)
		}
		f.host, f.seen = r.Host, time.Now().UTC()
	}
}

func (c *Control) noteFollower(r entropy.StandbyReport) {
	if err := writeNote(c.cfg.DataDir, followerFile, r); err != nil {
		c.cfg.Logger.Warn("cannot record the standby; after a restart it would not be missed", "error", err)
	}
}

// countFollower notes that a stream to a standby has begun (1) or ended (-1).
func (c *Control) countFollower(n int) {
	f := &c.follower
	f.mu.Lock()
	defer f.mu.Unlock()
	if known, _ := readNote[entropy.StandbyReport](c.cfg.DataDir, followerFile); known == nil { // a damaged one names no host
		c.noteFollower(entropy.StandbyReport{})
	}
	f.streams += n
}

// failoverStatus says whether a standby could take over; nil if there is none.
func (c *Control) failoverStatus() *entropy.FailoverStatus {
	if c.cfg.pair != nil {
		if s := c.cfg.pair.plane.Status(); s != nil {
			return s
		}
	}
	if !c.cfg.AllowStandby {
		return nil
	}
	known, _ := readNote[entropy.StandbyReport](c.cfg.DataDir, followerFile) // a damaged one names no host
	if known == nil {
		return nil
	}
	f := &c.follower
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
func (c *Control) addFailover(st *entropy.Status) {
	if st.Failover = c.failoverStatus(); st.Failover != nil && !st.Failover.Ready {
		st.Alarms = append(st.Alarms, "a failover would not work now: "+st.Failover.Problem)
	}
}
