//go:build unix

package plane

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// ProbeFile is written and flushed to test the disk. It is neither replicated nor backed up.
const ProbeFile = "standby.probe"

const (
	probeInterval = 2 * time.Second
	slowProbe     = 2 * time.Second  // a disk with such a probe is no better than a hung one, for hungProbe
	hungProbe     = 10 * time.Second // a disk with such a probe is unhealthy
	faultTTL      = 30 * time.Second // a fault that has not recurred for so long is over
	leastFree     = 4 << 20          // bytes

	crashLoop   = 3 // restarts within crashWindow
	crashWindow = time.Minute
	crashCalm   = 10 * time.Second // a plane that has run for so long is not in a loop
)

// health is what a plane knows of its own disk and data.
type health struct {
	probing time.Time // when the running probe began; zero: none runs
	passed  time.Time // when the last probe began that could write
	slow    time.Time // when the last slow probe ended
	last    string    // the last probe's complaint
	lasting string    // likewise, if the probe before it had one too

	fault   string // found by replication, or by the control plane
	faultAt time.Time
	damaged map[string]bool // files to get from the partner
}

// problem says why the plane should not lead, or returns "".
func (h *health) problem() string {
	switch {
	case h.lasting != "":
		return h.lasting
	case !h.probing.IsZero() && time.Since(h.probing) > hungProbe:
		return "its disk does not respond"
	case time.Since(h.faultAt) < faultTTL:
		return h.fault
	}
	return ""
}

// sound reports whether the plane is clearly better off than an unhealthy partner.
func (h *health) sound() bool {
	return h.problem() == "" && h.last == "" && time.Since(h.slow) > hungProbe && time.Since(h.passed) < probeInterval+slowProbe
}

// fail records a fault of this plane.
func (p *Plane) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	text := err.Error()
	if text = text[:min(len(text), 1000)]; time.Since(p.health.faultAt) >= faultTTL {
		p.cfg.Logger.Error("this control plane is unhealthy", "error", err)
	}
	p.health.fault, p.health.faultAt = text, time.Now()
}

// damaged implements [backup.Checks.Damaged].
func (p *Plane) damaged(rel string, err error) {
	p.mu.Lock()
	known := p.health.damaged[rel] && time.Since(p.health.faultAt) < faultTTL
	if p.health.damaged[rel] = true; known { // the status keeps naming the same file
		p.health.faultAt = time.Now()
	}
	p.mu.Unlock()
	if !known {
		p.fail(err)
	}
}

// watchHealth probes the disk until ctx ends.
func (p *Plane) watchHealth(ctx context.Context) {
	if p.await(ctx, func() bool { return p.record != nil }) != nil {
		return
	}
	for began := (time.Time{}); retry.Sleep(ctx, max(0, probeInterval-time.Since(began))) == nil; {
		began = time.Now()
		p.update(func() { p.health.probing = began })
		complaint, writes := p.probe()
		settings, kept := p.cfg.Settings(), p.cfg.Data.Kept()
		p.update(func() {
			h := &p.health
			if h.lasting = ""; h.last != "" {
				h.lasting = complaint
			}
			if writes {
				h.passed = began
			}
			if time.Since(began) > slowProbe {
				h.slow = time.Now()
			}
			h.probing, h.last, p.settings, p.kept = time.Time{}, complaint, settings, kept
		})
		_ = p.change(func(r *Record) { // the next probe tries again
			if p.shouldReplace() {
				r.State = r.Replace()
			}
		})
	}
}

// probe tests the disk. It returns what is wrong, and whether the plane can still record its role.
func (p *Plane) probe() (complaint string, writes bool) {
	if _, err := os.Stat(filepath.Join(p.cfg.Dir, RecordFile)); err != nil {
		return "it cannot read its data directory: " + err.Error(), false
	}
	f, err := os.OpenFile(filepath.Join(p.cfg.Dir, ProbeFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		_, err = f.WriteString("\n")
		err = errors.Join(err, system.SyncData(f), f.Close())
	}
	if err != nil {
		return "it cannot write to its disk: " + link.Cause(err), false
	}
	if free, all, err := system.Inodes(p.cfg.Dir); err == nil && free == 0 && all > 0 {
		return "its disk has no inodes left", false
	}
	if free, err := system.Free(p.cfg.Dir); err == nil && free < leastFree {
		return "its disk is full", free > 0
	}
	if err := p.host.Health(); err != nil {
		return err.Error(), true
	}
	return "", true
}

// recent is a list of times, oldest first.
type recent []time.Time

func (r *recent) add() {
	*r = append(slices.DeleteFunc(*r, func(at time.Time) bool { return time.Since(at) > crashWindow }), time.Now())
}

// has reports whether the last n times are within d.
func (r *recent) has(n int, d time.Duration) bool {
	return len(*r) >= n && time.Since((*r)[len(*r)-n]) < d
}

// partnerProblem says why the partner should not lead, as far as this plane has heard lately.
func (p *Plane) partnerProblem() string {
	switch {
	case p.partnerCrashes.has(crashLoop, crashWindow) && p.partnerCrashes.has(1, crashCalm):
		return "it restarts in a loop"
	case time.Since(p.partnerAt) < crashCalm:
		return p.partner.Unhealthy
	}
	return ""
}

// shouldReplace reports whether this standby should take over from a primary that still answers.
func (p *Plane) shouldReplace() bool {
	return p.current().Role == failover.Standby && p.partner.State.Role == failover.Primary && p.partnerProblem() != "" &&
		p.health.sound() && p.mayLead()
}

// mayLead reports whether the plane's copy is whole, as far as it knows.
func (p *Plane) mayLead() bool { return p.history.Epoch != 0 && !p.broken && !p.stopping }

// claims reports whether the plane should ask the witness to go on alone.
func (p *Plane) claims() bool {
	switch {
	case p.forcing, p.shouldReplace():
		return true
	case !p.mayLead(), !p.health.passed.After(p.heard): // the silence may be this host's own fault
		return false
	}
	due := p.claimAt
	if limit := p.heard.Add(longestRound); p.term.serving && limit.Before(due) {
		due = limit
	}
	if p.health.problem() != "" || p.health.last != "" || p.working {
		due = due.Add(unhealthyClaims)
	}
	return time.Now().After(due)
}
