package fabric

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
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// maxLeap is how far the clock may leap before nothing is removed for its age.
const maxLeap = 24 * time.Hour

// leapFile in a data directory remembers over restarts that the clock has leaped and that
// nobody has confirmed it.
const leapFile = "leap.json"

type leapNote struct {
	By    time.Duration `json:"by"`
	Since time.Time     `json:"since"` // by the clock that has leaped; it may have been later
}

// ageGuard decides whether the wall clock is good enough to remove what is old by it. A
// clock that is a year ahead makes everything old. After a leap it waits until a time server,
// the workers or a person confirm the clock.
type ageGuard struct {
	dir    string
	began  time.Time     // with the monotonic clock's reading
	gap    time.Duration // between what this control plane knew of last and its start
	before time.Duration // how long before the start the clock can have leaped by it
	watch  clock.Watch   // of the wall clock since the start
	noted  bool          // there is a note of the leap
}

// newAgeGuard compares the clock with the newest that is on record.
func (c *Control) newAgeGuard(ctx context.Context) (*ageGuard, error) {
	up := boottime.Now()
	g := &ageGuard{dir: c.cfg.DataDir, began: time.Now()}
	g.watch.Look(g.began, up)
	l, err := c.journal.LoadLiveness(ctx)
	if err != nil {
		return g, err
	}
	if !l.SavedAt.IsZero() {
		g.gap = g.began.Sub(l.SavedAt)
		g.before = min(up, g.gap.Abs())
	}
	if n, err := readNote[leapNote](g.dir, leapFile); err == nil && n != nil {
		g.gap, g.before, g.noted = g.gap+n.By, max(g.before, g.began.Sub(n.Since)), true
	}
	return g, nil
}

// leap returns by how much the clock has leaped since it was confirmed or, before that, since
// a control plane was at work here; and how long ago that can have been.
func (g *ageGuard) leap(now time.Time) (by, ago time.Duration) {
	ago = g.watch.Look(now, boottime.Now()) + time.Minute // that often it is looked at
	running := now.Round(0).Sub(g.began.Round(0)) - now.Sub(g.began)
	if running.Abs() > maxLeap {
		return g.gap + running, ago
	}
	return g.gap, ago + g.before
}

// confirm notes that the clock is right.
func (g *ageGuard) confirm() {
	g.began, g.gap, g.before = time.Now(), 0, 0
	g.note(leapNote{})
}

// note remembers a leap, or that there is none.
func (g *ageGuard) note(n leapNote) {
	switch {
	case g.noted == (n.By != 0):
	case n.By == 0:
		g.noted = os.Remove(filepath.Join(g.dir, leapFile)) != nil
	default:
		g.noted = writeNote(g.dir, leapFile, &n) == nil
	}
}

// held returns why nothing may be removed for its age; "" when it may.
func (g *ageGuard) held(now time.Time, workers func() []clock.Other) string {
	leap, ago := g.leap(now)
	if leap.Abs() <= maxLeap {
		g.note(leapNote{})
		return ""
	}
	if system.Synchronized() || clock.Confirmed(workers(), ago) {
		g.confirm()
		return ""
	}
	g.note(leapNote{leap, now.Add(-ago).UTC()})
	return fmt.Sprintf("the clock jumped by %s, or this control plane was off for that long; nothing is removed by age until the clock is confirmed", entropy.Duration(leap.Round(time.Hour)))
}

// clockHeld returns why nothing may be removed for its age; "" when it may.
func (c *Control) clockHeld() string {
	c.pruning.Lock()
	defer c.pruning.Unlock()
	return c.age.held(time.Now(), c.otherClocks)
}

// otherClocks returns what the clocks of workers on other machines say.
func (c *Control) otherClocks() []clock.Other {
	here, _ := boottime.BootID() // without it no worker is here
	return slices.DeleteFunc(c.system.Clocks(), func(o clock.Other) bool { return o.Machine == here })
}

// watchClock looks at the clock every minute, until ctx ends.
func (c *Control) watchClock(ctx context.Context) {
	minute := time.NewTicker(time.Minute)
	defer minute.Stop()
	for {
		select {
		case <-minute.C:
			c.clockHeld()
		case <-ctx.Done():
			return
		}
	}
}

// heldSoLong is how long nothing may be removed before the status raises an alarm: most
// clocks are set right within minutes, and who was off for a week is not to be asked.
const heldSoLong = 7 * 24 * time.Hour

// heldAlarm says that old things have been piling up since the clock leaped.
func (c *Control) heldAlarm() string {
	why := c.clockHeld()
	c.pruning.Lock()
	defer c.pruning.Unlock()
	if why != "" && time.Since(c.age.began) > heldSoLong {
		return why + ". Correct the clock with NTP, or if it is already correct, run: entropy prune --clock-is-right"
	}
	return ""
}

// mayRemove reports whether what is old may be removed, and says in the log why not.
func (c *Control) mayRemove(what string) bool {
	why := c.clockHeld()
	if why == "" {
		return true
	}
	c.cfg.Logger.Warn("expired data is not being removed", "what", what, "why", why, "next", "correct the clock with NTP, or if it is already correct, run: entropy prune --clock-is-right")
	return false
}
