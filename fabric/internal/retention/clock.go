package retention

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/clock"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// maxJump is the largest clock jump that is tolerated. After a larger one, expired data is not deleted until the clock
// is known to be right.
const maxJump = 24 * time.Hour

// JumpFile (in a data directory) records a clock jump until the new time is confirmed as correct, so that a restart
// does not forget the jump.
const JumpFile = "leap.json"

// clockHint tells the user how to resume the deletion of expired data. Messages put the verb "correct" in front of it.
const clockHint = "the clock with NTP, or if it is already correct, run: entropy prune --clock-is-right"

type jumpNote struct {
	By    time.Duration `json:"by"`
	Since time.Time     `json:"since"` // earliest time at which the jump can have happened, by the new clock
}

// ageGuard decides whether the wall clock can be trusted when deleting expired data. With a clock that is a year ahead,
// everything would look expired. After a jump, the guard therefore suspends deletion until a time server, the workers
// or a user confirm the clock.
type ageGuard struct {
	dir    string
	began  time.Time     // with the monotonic clock's reading
	gap    time.Duration // the time between the last recorded timestamp and startup
	before time.Duration // if gap is a clock jump, it happened at most this long before startup
	watch  clock.Watch   // detects steps of the wall clock since the start
	noted  bool          // JumpFile exists
}

// newAgeGuard returns a guard that treats the time since the journal's last saved timestamp as a possible clock jump.
func (k *Keeper) newAgeGuard(ctx context.Context) (*ageGuard, error) {
	up := boottime.Now()
	g := &ageGuard{dir: k.dir, began: time.Now()}
	g.watch.Look(g.began, up)
	l, err := k.journal.LoadLiveness(ctx)
	if err != nil {
		return g, err
	}
	if !l.SavedAt.IsZero() {
		g.gap = g.began.Sub(l.SavedAt)
		g.before = min(up, g.gap.Abs())
	}
	if n, err := note.Read[jumpNote](g.dir, JumpFile); err == nil && n != nil {
		g.gap, g.before, g.noted = g.gap+n.By, max(g.before, g.began.Sub(n.Since)), true
	}
	return g, nil
}

// jump returns how far the clock has jumped since it was last confirmed or, failing that, since a control plane last
// ran here. The second result is an upper bound on the time since the jump.
func (g *ageGuard) jump(now time.Time) (by, ago time.Duration) {
	ago = g.watch.Look(now, boottime.Now()) + time.Minute // the interval of watchClock
	running := now.Round(0).Sub(g.began.Round(0)) - now.Sub(g.began)
	if running.Abs() > maxJump {
		return g.gap + running, ago
	}
	return g.gap, ago + g.before
}

// confirm records that the wall clock has been confirmed as correct.
func (g *ageGuard) confirm() {
	g.began, g.gap, g.before = time.Now(), 0, 0
	g.record(jumpNote{})
}

// record writes JumpFile, or removes it if n is zero.
func (g *ageGuard) record(n jumpNote) {
	switch {
	case g.noted == (n.By != 0):
	case n.By == 0:
		g.noted = os.Remove(filepath.Join(g.dir, JumpFile)) != nil
	default:
		g.noted = note.Write(g.dir, JumpFile, &n) == nil
	}
}

// doubt explains why the clock is not trusted for deleting expired data. It returns "" if the clock is trusted.
func (g *ageGuard) doubt(now time.Time, workers func() []clock.Other) string {
	by, ago := g.jump(now)
	if by.Abs() <= maxJump {
		g.record(jumpNote{})
		return ""
	}
	if system.Synchronized() || clock.Confirmed(workers(), ago) {
		g.confirm()
		return ""
	}
	g.record(jumpNote{by, now.Add(-ago).UTC()})
	return fmt.Sprintf("the clock jumped by %s, or this control plane was off for that long; "+
		"nothing is removed by age until the clock is confirmed", entropy.Duration(by.Round(time.Hour)))
}

// ClockDoubt explains why the clock is not trusted for deleting expired data. It returns "" if the clock is trusted.
func (k *Keeper) ClockDoubt() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.age.doubt(time.Now(), k.otherClocks)
}

// otherClocks returns the clocks of the workers on other machines.
func (k *Keeper) otherClocks() []clock.Other {
	here, _ := boottime.BootID() // if this fails, no worker counts as local
	return slices.DeleteFunc(k.system.Clocks(), func(o clock.Other) bool { return o.Machine == here })
}

// SetClockGap pretends that the clock jumped by d before the start. It is for tests.
func (k *Keeper) SetClockGap(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.age.gap = d
}

// watchClock checks the clock every minute, until ctx ends.
func (k *Keeper) watchClock(ctx context.Context) {
	for retry.Sleep(ctx, time.Minute) == nil {
		k.ClockDoubt()
	}
}

// doubtAlarmAfter is how long a clock jump may suspend deletion before an alarm is raised. It is long because most
// clocks are corrected within minutes. Also, a week of downtime looks like a jump, and should not need attention.
const doubtAlarmAfter = 7 * 24 * time.Hour

// ClockAlarms reports that expired data has been piling up since the clock jumped.
func (k *Keeper) ClockAlarms() []service.Alarm {
	why := k.ClockDoubt()
	k.mu.Lock()
	defer k.mu.Unlock()
	if why != "" && time.Since(k.age.began) > doubtAlarmAfter {
		return []service.Alarm{alarms.New(alarms.ClockJumped, "", "%s. Correct %s", why, clockHint)}
	}
	return nil
}

// MayRemove reports whether the clock is trusted, so that expired data may be deleted. If not, it logs the reason. The
// argument names the data for that log line.
func (k *Keeper) MayRemove(what string) bool {
	why := k.ClockDoubt()
	if why != "" {
		k.log.Warn("expired data is not being removed", "what", what, "why", why, "next", "correct "+clockHint)
	}
	return why == ""
}
