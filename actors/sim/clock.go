package sim

import "time"

// clock is the time that a control plane uses for decisions. It advances with the monotonic clock, and adopts a step
// of the host's wall clock only once that has been stable for settleTime (H-12). Until then it is unsettled, and
// timers for absolute times do not fire.
type clock struct {
	base      time.Time // this clock's reading at the virtual time in the field since
	since     time.Duration
	diff      time.Duration // last observed offset of the wall clock
	diffSince time.Duration
	unsettled bool
}

const (
	settleTime = 60 * time.Second
	// drift is the largest offset that counts as an adjustment of the wall clock, not a step.
	drift = 2 * time.Second
)

// startClock reads the wall clock. If it is behind the newest journal event, one of the two is wrong, so the clock
// starts unsettled.
func (c *control) startClock() {
	c.clock = clock{base: c.w.wall(), since: c.w.now}
	if c.clock.base.Before(c.w.disk.lastTS) {
		c.clock.unsettled, c.clock.diffSince = true, c.w.now
	}
}

// now returns the control plane's steady time, which ignores a jump of the wall clock until the new time has settled.
func (c *control) now() time.Time {
	return c.clock.at(c.w.now)
}

func (k *clock) at(now time.Duration) time.Time { return k.base.Add(now - k.since) }

// watchClock detects a step of the wall clock, and adopts it once it has settled.
func (c *control) watchClock() {
	k := &c.clock
	diff := c.w.wall().Sub(c.now())
	if !k.unsettled && diff.Abs() <= drift {
		return
	}
	if !k.unsettled || (diff-k.diff).Abs() > drift {
		k.unsettled, k.diff, k.diffSince = true, diff, c.w.now
		return
	}
	if c.w.now-k.diffSince < settleTime {
		return
	}
	*k = clock{base: c.w.wall(), since: c.w.now}
	c.w.note("the wall clock has settled")
	for _, a := range c.order {
		if wakesAtAbsoluteTime(a.job) {
			c.rewake(a)
		}
	}
}

// settled reports whether timers for absolute times may fire.
func (c *control) settled() bool {
	if c.w.mutant(UnsettledIgnored) {
		return true
	}
	c.watchClock()
	return !c.clock.unsettled
}
