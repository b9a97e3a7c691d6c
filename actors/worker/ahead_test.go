package worker

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// attaching is a control plane that counts attachments: small logs and artifacts that a worker sends inside a
// job's completion instead of uploading them. If the reject field is set, it supplies the reply to them instead.
type attaching struct {
	*fabric
	reject func() (jobs.Verdict, error) // if nil, attachments are stored
	got    int                          // number of attachments received; guarded by mu
}

func (f *attaching) Complete(ctx context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	for _, c := range r.Items {
		if c.Attached == nil {
			continue
		}
		if f.do(func() { f.got++ }); f.reject != nil {
			verdict, err := f.reject()
			return []jobs.CompletionReply{{AssignmentID: c.AssignmentID, Verdict: verdict}}[:min(1, len(verdict))], err
		}
	}
	return f.fabric.Complete(ctx, r)
}

// proves W-7: small output and artifacts arrive intact, whether they are attached to the completion or uploaded separately.
func TestAttachments(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		reject   func() (jobs.Verdict, error)
		lines    int
		exit     int
		attached int
	}{
		"in the spool":    {lines: 1, attached: 1},
		"in a log file":   {lines: 2000, attached: 1},
		"of a failed job": {lines: 1, exit: 3, attached: 1},
		"too large":       {lines: 20000},
		"not stored":      {lines: 1, attached: 1, reject: func() (jobs.Verdict, error) { return jobs.VerdictReupload, nil }},
		"rejected":        {lines: 1, attached: 1, reject: func() (jobs.Verdict, error) { return "", entropy.Errorf(entropy.CodeTooLarge, "no") }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := &attaching{fabric: newFabric(t), reject: c.reject}
			f.startNode(Config{Service: f, Exec: true})
			spec := script(fmt.Sprintf(`yes line | head -n %d; printf '\377' >&2; echo x > r; : > empty; exit %d`, c.lines, c.exit))
			spec.Artifacts = []string{"r", "empty"}
			j := f.submit("a", spec)
			f.awaitDone(t, j)
			f.do(func() {
				if f.output(j, "stdout") != strings.Repeat("line\n", c.lines) || f.output(j, "stderr") != "\xff" {
					t.Errorf("stdout has %d bytes, and stderr is %q", len(f.output(j, "stdout")), f.output(j, "stderr"))
				}
				if *j.completion.ExitCode != c.exit || len(j.completion.Artifacts) != 2 || len(j.completion.Notes) > 0 || f.got != c.attached {
					t.Errorf("%d attachments, and the completion is %+v", f.got, j.completion)
				}
			})
		})
	}
}

func assignments(ids ...string) (as []jobs.Assignment) {
	for _, id := range ids {
		as = append(as, jobs.Assignment{JobID: entropy.JobID(id), AssignmentID: entropy.AssignmentID(id), AckTimeout: entropy.Duration(2 * time.Second)})
	}
	return as
}

// A worker may prefetch jobs ("claim ahead"). A prefetched job can start only in a slot whose previous job has just
// ended. That slot is kept for it, so the worker does not count the slot as free when it asks for more jobs.
func TestSuccessorsTakeVacatedSlots(t *testing.T) {
	s, now := newSlots(3), time.Now()
	s.reserve(assignments("a", "b"))
	if n := s.lacksAhead(now); n != 0 {
		t.Errorf("before any job has ended, the worker asks for %d ahead", n)
	}
	s.queueAhead(&jobs.ClaimReply{Ahead: assignments("c", "d", "e")}, 3, now)
	if next, _ := s.fillVacated(now); len(next) > 0 || s.free() != 1 {
		t.Errorf("%v took a slot that no job has left; %d are free", next, s.free())
	}
	s.vacate([]entropy.AssignmentID{"b"}, now)
	if s.free() != 1 {
		t.Errorf("a claim would ask for %d jobs", s.free())
	}
	if next, ended := s.fillVacated(now); len(next) != 1 || next[0].JobID != "c" || ended[0].JobID != "b" || s.used() != 2 {
		t.Errorf("%v took the slots of %v", next, ended)
	}
	later := now.Add(3 * time.Second)
	s.vacate([]entropy.AssignmentID{"a"}, later)
	if next, _ := s.fillVacated(later); len(next) > 0 || s.free() != 2 || s.lacksAhead(later) != 1 {
		t.Errorf("after their time, %v started; %d slots are free, and %d are wanted ahead", next, s.free(), s.lacksAhead(later))
	}
}

// lingering is an executor whose gatherExits sends its delay argument on a channel, and then blocks until it is canceled.
type lingering struct {
	executor
	called chan time.Duration
}

func (e lingering) gatherExits(ctx context.Context, _ uint64, _ int, delay time.Duration) ([]spool.Exit, error) {
	e.called <- delay
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestDroppingClaimedJobsEndsTheGathering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ex := &Node{slots: newSlots(1)}, lingering{called: make(chan time.Duration, 1)}
		n.slots.reserve(assignments("a"))
		n.slots.queueAhead(&jobs.ClaimReply{Ahead: assignments("b")}, 1, time.Now())
		n.slots.vacate([]entropy.AssignmentID{"a"}, time.Now().Add(-time.Millisecond))
		go func() {
			if delay := <-ex.called; delay == 0 {
				t.Error("results do not gather")
			}
			n.slots.dropAhead()
		}()
		if _, err := n.gatherExits(t.Context(), ex, 0); err != nil || n.slots.resultDelay(time.Now()) != 0 {
			t.Errorf("results still gather: %v", err)
		}
	})
}
