package harness

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The invariants of job trees.
const (
	mailKept      = "INV-21" // no message is lost, repeated or reordered
	cancelDescend = "INV-22" // no descendant outlives a cancel
	sameChildren  = "INV-23" // every attempt gets the same children
)

// The hard-to-reach states of job trees.
const (
	ChildrenAgain   hard = "later attempt got the same children"
	HeardAgain      hard = "later attempt heard a message again"
	MailWaited      hard = "message to a job that does not run"
	CancelDescended hard = "descendant canceled"
	BelowSuccess    hard = "descendant of a succeeded job canceled"
	SpawnRaced      hard = "child stored after its ancestor's cancel"
	Borrowed        hard = "job started in a lent slot"
	Snoozed         hard = "attempt snoozed"
)

var treeStates = []hard{ChildrenAgain, HeardAgain, MailWaited, CancelDescended, BelowSuccess, SpawnRaced, Borrowed, Snoozed}

// Trees of parent and child jobs finish despite reserved slots, reserved workers and quotas, and keep their invariants
// under every fault.
func TestHarnessTrees(t *testing.T) {
	testenv.Integration(t)
	n := count(testenv.Count(16, 500), 6)
	total := sum{tally: make(tally.Counts[hard])}
	each(t, options{seed: *seed, trees: true, verbose: *show}, n, func(t *testing.T, r *report) {
		total.add(r)
		if *show {
			t.Log("\n" + strings.Join(r.all, "\n"))
		}
		if r.broken != nil {
			t.Errorf("seed %d: %v\n%s\nagain: go test ./actors/harness -run 'HarnessTrees$' -seed %d -histories 1 -show -v", r.seed, r.broken, strings.Join(r.tail, "\n"), r.seed)
		}
	})
	t.Logf("%d histories, %d events\n%s", total.n, total.events, total.tally.Table(treeStates))
	if missing := total.tally.Rare(treeStates, 1); !t.Failed() && (n >= 500 && len(missing) > 0 || n >= 16 && len(missing) > 2) {
		t.Errorf("these hard states were never reached: %q", missing)
	}
}

// Each check of trees catches the fault that it is meant for.
func TestHarnessTreeMutants(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	for m, want := range map[mutant]string{MailReordered: mailKept, LinksForgotten: cancelDescend} {
		t.Run(string(m), func(t *testing.T) {
			t.Parallel()
			for i := range 1000 { // about one history in fifty catches it, and a seed does not decide which
				if r := watched(t, options{seed: *seed + uint64(i), trees: true, mutant: m}); r.broken != nil && r.broken.invariant == want {
					t.Logf("history %d: %v", i+1, r.broken)
					return
				}
			}
			t.Errorf("%s did not catch it in 1,000 histories", want)
		})
	}
}

func (j *journal) EachDescendant(ctx context.Context, f func(*entropy.Job) error) error {
	if j.w.mutant == LinksForgotten {
		return nil
	}
	return j.Reader.EachDescendant(ctx, f)
}

func (j *journal) JobEvents(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error) {
	events, err := j.Reader.JobEvents(ctx, id, first, last)
	if j.w.mutant == MailReordered {
		for i := range events {
			events[i].Seq = ^events[i].Seq
		}
	}
	return events, err
}

// event records a committed job event in the model of the job trees, and checks it.
func (f *forest) event(j *invariant.Job, e *jobs.JobEvent) {
	w, a := f.w, &e.Attrs
	switch e.Type {
	case jobs.JobMessageReceived:
		if body := string(a.Mail.Body); slices.Contains(f.mail[j.ID], body) || a.Mail.Number != uint64(len(f.mail[j.ID])+1) {
			w.fail(mailKept, "%s stores %s as message %d after %s", j.ID, body, a.Mail.Number, f.mail[j.ID])
		}
		f.mail[j.ID] = append(f.mail[j.ID], string(a.Mail.Body))
		f.count(MailWaited, j.Fold.State != entropy.Running)
	case entropy.JobSubmitted:
		f.count(SpawnRaced, a.Lineage != nil && f.endedAbove(a.Lineage.Ancestors) != "")
	case entropy.JobAssigned:
		f.count(Borrowed, f.leases(a.WorkerID) >= w.host(a.WorkerID).slots)
	case jobs.JobCancelRequested, entropy.JobCanceled, entropy.JobFailed:
		if _, again := f.ended[j.ID]; !again && j.Spec.Actor {
			f.ended[j.ID] = w.now()
		}
		if e.Type == entropy.JobCanceled && j.Fold.Parent() != "" {
			f.checkCanceled(j)
		}
	}
}

func (f *forest) count(state hard, reached bool) {
	if reached {
		f.w.tally[state]++
	}
}

func (f *forest) leases(w entropy.WorkerID) (n int) {
	for _, o := range f.w.check.Jobs() {
		if o.Live != nil && o.Live.Worker == w {
			n++
		}
	}
	return n
}

// endedAbove returns an ancestor that was canceled or has failed, or "".
func (f *forest) endedAbove(ancestors []entropy.JobID) entropy.JobID {
	for _, id := range ancestors {
		if _, ok := f.ended[id]; ok {
			return id
		}
	}
	return ""
}

// checkCanceled checks that a canceled descendant has a canceled or failed ancestor, since clients never cancel descendants directly.
func (f *forest) checkCanceled(j *invariant.Job) {
	if f.endedAbove(j.Fold.Ancestors()) == "" {
		f.w.fail(cancelDescend, "%s was canceled, but none of its ancestors was canceled or has failed", j.ID)
	}
	f.count(CancelDescended, true)
	f.count(BelowSuccess, f.w.check.Job(j.Fold.Parent()).Ended == entropy.JobSucceeded)
}

// checkDescendants checks, once faults have stopped, that a cancel reaches every descendant in time. Other checks make
// sure that a job that was asked to cancel ends.
func (f *forest) checkDescendants(bound time.Duration) {
	k := f.w.check
	for _, j := range k.Jobs() {
		above := f.endedAbove(j.Fold.Ancestors())
		if above != "" && j.Ended == "" && !j.CancelAsked && f.w.now()-max(f.ended[above], f.w.healed, k.trouble, k.notesOf(j.ID).submitted) > bound {
			f.w.fail(cancelDescend, "%s is still %s; its ancestor %s ended at %s", j.ID, j.Fold.State, above, f.ended[above])
		}
	}
}

// checkSent checks that an acknowledged message is in the journal, and has a higher number than its sender's previous
// message.
func (f *forest) checkSent(to entropy.JobID, body string, number, last uint64) {
	if stored := f.mail[to]; number <= last || number > uint64(len(stored)) || stored[number-1] != body {
		f.w.fail(mailKept, "%s was acknowledged as message %d of %s, after %d; the journal has %s", body, number, to, last, stored)
	}
}

// checkPage checks that a reader gets the stored messages in order. If the page says that all children have ended, the
// reader must have received every message from the successful ones.
func (f *forest) checkPage(id entropy.JobID, after uint64, page jobs.MailPage) {
	k, stored := f.w.check, f.mail[id]
	for i, m := range page.Messages {
		if m.Number != after+uint64(i)+1 || m.Number > uint64(len(stored)) || stored[m.Number-1] != string(m.Body) {
			f.w.fail(mailKept, "%s asked for the messages after %d, and got %s as %d in place %d; the journal has %s", id, after, m.Body, m.Number, i, stored)
		}
		f.count(HeardAgain, k.Job(id).Fold.Attempt > 1)
	}
	if len(page.Messages) > 0 || page.Children > 0 {
		return
	}
	for _, child := range f.scripts[id].ids {
		c := k.Job(child)
		heard := slices.Contains(stored[:after], fmt.Sprintf(`"%s/%d"`, child, messages))
		if c.Ended == "" || c.Ended == entropy.JobSucceeded && c.Spec.Actor && !heard {
			f.w.fail(mailKept, "%s was told that nothing follows message %d of %s; its child %s is %s", id, after, stored, child, c.Fold.State)
		}
	}
}

// checkChildren checks that an attempt got durable children, and the same as earlier attempts.
func (f *forest) checkChildren(parent *entropy.Job, s *script, results []entropy.SubmitResult) {
	var ids []entropy.JobID
	for _, r := range results {
		child := f.w.check.Job(r.ID)
		f.w.check.Promised("the child "+string(r.ID), child.Submitted && child.Fold.DescendsFrom(parent))
		ids = append(ids, r.ID)
	}
	if s.ids != nil && !slices.Equal(s.ids, ids) {
		f.w.fail(sameChildren, "%s got the children %s, and now %s", parent.ID, s.ids, ids)
	}
	f.count(ChildrenAgain, s.ids != nil)
	s.ids = ids
}
