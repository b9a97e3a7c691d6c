package deadline

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Target is a run that a [Watch] can stop. Its methods are called with no locks held, from the watch's goroutines
// or from the caller of Stop. A call that blocks does not delay other runs' deadlines.
type Target interface {
	// Term asks the run to exit. The run reports the reason in its result, unless it had already exited.
	Term(entropy.Reason)
	// Kill ends the run.
	Kill()
}

// Watch enforces the limits of runs. One goroutine sleeps on the boot clock until the next action is due.
type Watch struct {
	alarm *boottime.Alarm

	mu    sync.Mutex
	runs  map[entropy.AssignmentID]*watched
	armed time.Duration // when the alarm fires; 0 if it is not set
	turn  uint64        // number of loop iterations
	turns chan struct{} // closed and replaced on every iteration
	done  chan struct{}

	closed bool // the alarm can no longer be set
}

type watched struct {
	Limits
	target Target
	acted  chan struct{} // closed when the latest action has finished; only loop uses it
}

// NewWatch starts a watch; Close ends it.
func NewWatch() (*Watch, error) {
	alarm, err := boottime.NewAlarm()
	if err != nil {
		return nil, err
	}
	w := &Watch{alarm: alarm, runs: map[entropy.AssignmentID]*watched{}, turns: make(chan struct{}), done: make(chan struct{})}
	go w.loop()
	return w, nil
}

// Close stops enforcing the limits. It does not stop the runs.
func (w *Watch) Close() error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	err := w.alarm.Close()
	<-w.done
	return err
}

// Add starts enforcing the limits l on the run t.
func (w *Watch) Add(id entropy.AssignmentID, l Limits, t Target) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := &watched{Limits: l, target: t}
	w.runs[id] = r
	w.arm(r)
}

// Remove stops watching a run. A call to its target may still be in progress.
func (w *Watch) Remove(id entropy.AssignmentID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.runs, id)
}

// Renew extends the time until which a run's lease can be relied on; see [Limits.Renew].
func (w *Watch) Renew(id entropy.AssignmentID, trust time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r := w.runs[id]; r != nil {
		r.Limits.Renew(boottime.Now(), trust) // the alarm may now ring early, which is harmless
	}
}

// Shorten makes a run's lease count as valid until the given boot clock time at the latest. It reports false for an
// unknown run.
func (w *Watch) Shorten(id entropy.AssignmentID, trust time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.runs[id]
	if r != nil {
		r.Trust = min(r.Trust, trust)
		w.arm(r)
	}
	return r != nil
}

// SetTimeout moves the time at which a run times out; 0 means never.
func (w *Watch) SetTimeout(id entropy.AssignmentID, at time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r := w.runs[id]; r != nil {
		r.Timeout = at
		w.arm(r)
	}
}

// MoveTimeout is like SetTimeout, but reports false if the run is unknown or is being stopped. Otherwise it calls moved
// before the new timeout can fire; that function must not use the watch.
func (w *Watch) MoveTimeout(id entropy.AssignmentID, at time.Duration, moved func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.runs[id]
	if r == nil || r.termed != 0 {
		return false
	}
	moved()
	r.Timeout = at
	w.arm(r)
	return true
}

// Stop asks a run to exit and starts its grace period. It ignores runs that are unknown or already stopping.
func (w *Watch) Stop(id entropy.AssignmentID, reason entropy.Reason) {
	w.Obey(jobs.StopDirective{AssignmentID: id, Reason: reason})
}

// Obey is like Stop, but takes a stop directive and uses the directive's grace period, if it has one.
func (w *Watch) Obey(d jobs.StopDirective) {
	w.mu.Lock()
	r := w.runs[d.AssignmentID]
	begun := r != nil && r.Stop(boottime.Now(), d.Reason)
	if begun {
		if d.Grace > 0 {
			r.Grace = d.Grace.D()
		}
		w.arm(r)
	}
	w.mu.Unlock()
	if begun {
		r.target.Term(d.Reason)
	}
}

// Check waits for one iteration of the watch loop, which proves that it is running.
// It fails if ctx ends first.
func (w *Watch) Check(ctx context.Context) error {
	w.mu.Lock()
	turns, turn := w.turns, w.turn
	w.set(1)
	w.mu.Unlock()
	select {
	case <-turns:
		return nil
	case <-w.done:
		return fmt.Errorf("deadline watch is closed")
	case <-ctx.Done():
		return fmt.Errorf("deadline watch stands still at turn %d: %w", turn, ctx.Err())
	}
}

// arm moves the alarm earlier if r's next action requires it. The caller holds mu.
func (w *Watch) arm(r *watched) {
	if at, act, _ := r.Next(); act != None && (w.armed == 0 || at < w.armed) {
		w.set(max(at, 1))
	}
}

// set sets the alarm. The caller holds mu.
func (w *Watch) set(at time.Duration) {
	w.armed = at
	if w.closed {
		return
	}
	if err := w.alarm.Set(at); err != nil {
		panic(fmt.Sprintf("deadline: set alarm: %v", err)) // without the alarm, no deadline can be enforced
	}
}

func (w *Watch) loop() {
	defer close(w.done)
	var actions sync.WaitGroup
	defer actions.Wait()
	for w.alarm.Wait() == nil {
		for _, d := range w.due() {
			previous, acted := d.run.acted, make(chan struct{})
			d.run.acted = acted
			actions.Go(func() {
				defer close(acted)
				if previous != nil {
					<-previous // Kill must follow Term, which sets the reason
				}
				if d.act == Term {
					d.run.target.Term(d.reason)
				} else {
					d.run.target.Kill()
				}
			})
		}
	}
}

type duty struct {
	run    *watched
	act    Action
	reason entropy.Reason
}

// due returns the actions that are due now, and sets the alarm for the next one.
func (w *Watch) due() []duty {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, next := boottime.Now(), time.Duration(0)
	var todo []duty
	for _, r := range w.runs {
		for {
			act, reason := r.Due(now)
			if act == None {
				break
			}
			todo = append(todo, duty{r, act, reason})
		}
		if at, act, _ := r.Next(); act != None && (next == 0 || at < next) {
			next = at
		}
	}
	w.turn++
	close(w.turns)
	w.turns = make(chan struct{})
	w.armed = 0
	if next != 0 {
		w.set(max(next, 1))
	}
	return todo
}
