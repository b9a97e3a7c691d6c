package scheduler

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

var errUnreadable = errors.New("unreadable")

// offers stands in for the job actors. It records the scheduler's offers, or panics.
type offers struct {
	made  []Answer
	crash bool
	load  []*entropy.Job
	until time.Time // reading the queue fails until this time
}

func (o *offers) Offer(id entropy.JobID, lease jobs.Assign, claim uint64, _ es.Ref) {
	if o.crash {
		o.crash = false
		panic("told to")
	}
	o.made = append(o.made, Answer{Claim: claim, ID: id, Job: &entropy.Job{ID: id, State: entropy.Assigned, Version: 2,
		Lease: &jobs.Lease{AssignmentID: lease.AssignmentID, WorkerID: lease.WorkerID}}})
}

func (o *offers) Preempt(entropy.JobID, jobs.Preempt) {}

func (o *offers) Look(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	return ready(string(id)), nil
}

func ready(id string) *entropy.Job {
	at := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	return &entropy.Job{ID: entropy.JobID(id), Version: 1, State: entropy.Pending, EligibleAt: &at}
}

func (o *offers) snapshot() (Snapshot, error) {
	var workers []*jobs.Worker
	for _, id := range []entropy.WorkerID{"w1", "w2"} {
		workers = append(workers, &jobs.Worker{ID: id, State: jobs.WorkerAlive, Slots: 4})
	}
	return Snapshot{Policy: new(entropy.Policy), Workers: workers, Each: func(f func(*entropy.Job)) error {
		if time.Now().Before(o.until) {
			return errUnreadable
		}
		for _, j := range o.load {
			f(j)
		}
		return nil
	}}, nil
}

func inScheduler(t *testing.T, o *offers, f func(ref es.Ref)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		sys := es.New(es.Config{})
		ref, err := sys.Spawn("scheduler", func() es.Actor {
			return New(Config{Jobs: o, Logger: slog.New(slog.DiscardHandler), Now: time.Now, Load: o.snapshot})
		})
		if err != nil {
			t.Fatal(err)
		}
		f(ref)
		sys.Close()
		sys.Stop(ref)
		<-time.After(await.Within(time.Minute))
	})
}

// proves J-3: the reply to an offer made before a scheduler crash is not mistaken for the reply to a later offer, so no
// worker gets another's assignment.
func TestAnswerOfBeforeACrash(t *testing.T) {
	o := &offers{load: []*entropy.Job{ready("a")}}
	inScheduler(t, o, func(ref es.Ref) {
		ref.Ask(context.Background(), &Claim{Worker: "w1", Want: 1, Wait: time.Minute})
		synctest.Wait()
		old := o.made[0]
		o.load, o.crash = nil, true
		ref.Ask(context.Background(), &Claim{Worker: "w1", Want: 1, Wait: time.Minute})
		ref.Tell(&Commit{Jobs: []*entropy.Job{ready("x")}})
		synctest.Wait()
		ctx, cancel := context.WithTimeout(context.Background(), await.Within(30*time.Second))
		defer cancel()
		second := ref.Ask(ctx, &Claim{Worker: "w2", Want: 1, Wait: 10 * time.Second})
		ref.Tell(&Commit{Jobs: []*entropy.Job{ready("a")}})
		synctest.Wait()
		ref.Tell(&old)
		synctest.Wait()
		ref.Tell(&o.made[len(o.made)-1])
		v, err := second.Await(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for _, j := range v.(*Granted).Jobs {
			if j.Lease.WorkerID != "w2" {
				t.Errorf("w2 was given an assignment of %s", j.Lease.WorkerID)
			}
		}
	})
}

// proves L-7: a failure to read the queue is reported, and the read is retried until it succeeds.
func TestQueueIsReadAgain(t *testing.T) {
	// Time in a synctest bubble starts in the year 2000.
	o := &offers{load: []*entropy.Job{ready("a")}, until: time.Date(2000, 1, 1, 0, 1, 0, 0, time.UTC)}
	inScheduler(t, o, func(ref es.Ref) {
		if _, err := ref.Ask(context.Background(), Depth{}).Await(context.Background()); !errors.Is(err, errUnreadable) {
			t.Errorf("depth: %v", err)
		}
		<-time.After(time.Minute + 2*reloadDelay)
		if n, err := ref.Ask(context.Background(), Depth{}).Await(context.Background()); err != nil || n != 1 {
			t.Errorf("depth %v, %v", n, err)
		}
	})
}

// proves LIV-1: a job that a worker has prefetched is queued again if its actor never answers the lease offer.
func TestUnansweredOfferAhead(t *testing.T) {
	o := &offers{load: []*entropy.Job{ready("a")}}
	inScheduler(t, o, func(ref es.Ref) {
		ctx := context.Background()
		v, err := ref.Ask(ctx, &Claim{Worker: "w1", Ahead: 1}).Await(ctx)
		if err != nil || len(v.(*Granted).Ahead) != 1 {
			t.Errorf("claim: %v, %v", v, err)
			return
		}
		ack := jobs.AckRequest{Items: []entropy.Held{{JobID: "a", AssignmentID: v.(*Granted).Ahead[0].Assignment}}}
		ref.Ask(ctx, &Confirm{Worker: "w1", AckRequest: ack})
		<-time.After(2 * answerTimeout)
		if n, err := ref.Ask(ctx, Depth{}).Await(ctx); err != nil || n != 1 || len(o.made) != 1 {
			t.Errorf("depth %v after %d offers: %v", n, len(o.made), err)
		}
	})
}
