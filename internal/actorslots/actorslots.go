// Package actorslots reads a worker's actor slots: the slots besides its ordinary ones, which only named actors use.
//
// A worker announces them in a label.
package actorslots

import (
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Label is the worker label that holds the number of actor slots. A worker without any omits it.
const Label = "entropy.actor-slots"

// Max is the most actor slots that a worker can have.
const Max = 100_000

// Of returns how many actor slots a worker has.
func Of(w *jobs.Worker) int {
	n, _ := strconv.Atoi(w.Labels[Label]) // anything but a number means none
	return min(max(n, 0), Max)
}

// Usable returns how many of a worker's actor slots may be used. On probation it runs one job at a time, so none may.
func Usable(w *jobs.Worker) int {
	if w.Probation > 0 {
		return 0
	}
	return Of(w)
}

// StallTime is how long a wake must have committed nothing to be stalled. It then counts only against its own kind's use
// of the worker's actor slots.
const StallTime = 5 * time.Second

// Progress tracks when a wake last committed a turn. The zero value has not seen the wake yet.
type Progress struct {
	at   time.Time
	done uint64 // the number of the last message that the actor has handled
}

// Note records the state of a job that holds a lease, and reports whether it has committed since the previous call. A job
// does not store when it committed, so a wake that is first seen after a commit counts from now.
func (p *Progress) Note(j *entropy.Job, now time.Time) (committed bool) {
	first, done := p.at.IsZero(), j.Mail().Done
	if committed = !first && done != p.done; first || committed {
		p.at, p.done = now, done
	}
	if first && !j.ActorRecord().TurnRecord().Progressed && j.Lease.GrantedAt.Before(now) {
		p.at = j.Lease.GrantedAt
	}
	return committed
}

// Quiet returns how long the wake has committed nothing.
func (p *Progress) Quiet(now time.Time) time.Duration {
	if p.at.IsZero() {
		return 0
	}
	return now.Sub(p.at)
}

// Stalled reports whether the wake has committed nothing for [StallTime].
func (p *Progress) Stalled(now time.Time) bool { return p.Quiet(now) >= StallTime }
