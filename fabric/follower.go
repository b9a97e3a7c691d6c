package fabric

import (
	"log/slog"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
)

// followerFile records that there is an asynchronous standby, so that its absence is noticed after a restart too.
const followerFile = "standby.seen"

// followerSilence is how long an asynchronous standby may go without reporting before it counts as unfit to take over.
const followerSilence = 10 * time.Second

// follower tracks the state of a control plane's asynchronous standby.
type follower struct {
	dir      string
	log      *slog.Logger
	settings func() replica.Settings

	mu      sync.Mutex
	streams int // open replication streams
	host    string
	seen    time.Time // time of its last report; zero if it sends none or has no complete copy yet

	copied    standbyCopy // the Settings and Kept fields of the standby's last request
	damage    error       // the most recent corruption found on this host
	damagedAt time.Time
}

// damageTTL is how long replication is suspended after corrupt data is found on this host.
const damageTTL = 30 * time.Second

// damaged implements [backup.Checks.Damaged].
func (f *follower) damaged(_ string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.damagedAt) > damageTTL {
		f.log.Error("this data directory is damaged; the standby keeps its own copy", "error", err)
		f.damage = err
	}
	f.damagedAt = time.Now()
}

// admit records a standby's replication request, and reports whether this host's data was ever found damaged. It
// refuses the request with an error if damage was found within the last damageTTL.
func (f *follower) admit(theirs standbyCopy) (suspect bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.copied, f.seen = standbyCopy{Settings: theirs.Settings, Kept: theirs.Kept}, time.Time{}
	if time.Since(f.damagedAt) < damageTTL {
		err = entropy.Errorf(entropy.CodeUnavailable, "the control plane is unhealthy: %v", f.damage)
	}
	return f.damage != nil, err
}

func (f *follower) kept() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.copied.Kept
}

// report records that the standby has stored what it was sent.
func (f *follower) report(r core.StandbyReport) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.Host = r.Host[:min(len(r.Host), 255)]; r.Host != f.host {
		f.save(r)
	}
	f.host, f.seen = r.Host, time.Now().UTC()
}

func (f *follower) save(r core.StandbyReport) {
	if err := note.Write(f.dir, followerFile, r); err != nil {
		f.log.Warn("cannot record the standby; after a restart it would not be missed", "error", err)
	}
}

// count notes that a stream to a standby has begun (1) or ended (-1).
func (f *follower) count(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if known, _ := note.Read[core.StandbyReport](f.dir, followerFile); known == nil { // treat a damaged file as missing
		f.save(core.StandbyReport{})
	}
	f.streams += n
}

// status reports whether the standby could take over. It returns nil if there is no standby.
func (f *follower) status() *core.FailoverStatus {
	known, _ := note.Read[core.StandbyReport](f.dir, followerFile) // treat a damaged file as missing
	if known == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	s, standby := &core.FailoverStatus{Standby: known.Host}, "the standby"
	if known.Host != "" {
		standby += " on " + known.Host
	}
	if !f.seen.IsZero() {
		s.SeenAt = new(f.seen)
	}
	s.Reason = replica.ReasonStandby
	switch differ := f.settings().Differences(f.copied.Settings); {
	case f.damage != nil && f.seen.Sub(f.damagedAt) < followerSilence/2:
		s.Reason, s.Problem = replica.ReasonPrimary, replica.UnhealthyText(f.damage.Error())
	case f.streams == 0:
		s.Problem = standby + " is not connected; start it, or restart this control plane without --allow-standby if it was retired"
	case f.seen.IsZero():
		s.Problem = standby + " has not reported a complete copy; it is still copying"
	case time.Since(f.seen) > followerSilence:
		s.Problem = standby + " has stored nothing since " + f.seen.Format(time.RFC3339)
	case differ != "":
		s.Reason, s.Problem = replica.ReasonSettings, replica.SettingsText(standby, differ)
	default:
		s.Ready, s.Reason = true, ""
	}
	return s
}
