// Package grantqueue starts granted jobs, which need no ACK, as slots become free; see [jobs.Grant]. Grants that
// share a number of slots form a pool.
//
// Each grant is either started or returned to the control plane, never both. It is returned when the control plane asks
// for it back, when its start deadline passes, or when the jobs ahead of it keep failing or run unexpectedly long.
package grantqueue

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	// ReportInterval is how often to call [Queue.Update].
	ReportInterval = 50 * time.Millisecond
	// reportAfter is how long a job runs before its start is reported. That report, and the result that must follow it
	// without batching, cost a few milliseconds of CPU, which is too large a share of a shorter job.
	reportAfter = 250 * time.Millisecond
	// maxResultDelay limits how long results are batched while waiting grants keep the slots busy.
	maxResultDelay = 200 * time.Millisecond
	// After maxFailures jobs in a row have failed, their pool starts nothing for failurePause. The pause also catches
	// grants that were still on their way from the control plane.
	maxFailures  = 3
	failurePause = 250 * time.Millisecond
	// A pool has stalled if no job has started for minStall plus three times its average run time.
	minStall = 150 * time.Millisecond
	// firstRunTime is a pool's assumed average run time until one of its jobs has ended.
	firstRunTime = 300 * time.Millisecond
	// forgetAfter is how long an empty pool is kept.
	forgetAfter = 10 * time.Second
)

// Item is a granted job.
type Item[T any] struct {
	ID      entropy.AssignmentID `json:"id"`
	Grant   jobs.Grant           `json:"grant"`
	StartBy time.Duration        `json:"start_by"` // start deadline, on the queue's clock
	Job     T                    `json:"job"`
	JobID   entropy.JobID        `json:"job_id"`
}

// Order is a change to a queue. It adds the granted jobs from one claim, or with Recall gives up all those that have
// not started. The zero value does neither.
type Order[T any] struct {
	Items  []Item[T] `json:"items,omitempty"`
	Recall bool      `json:"recall,omitempty"`
}

// Report lists the grants that started or were returned since the last report. It omits jobs that have ended.
type Report struct {
	Started  map[entropy.AssignmentID]time.Duration `json:"started,omitempty"` // start times, on the queue's clock
	Returned []jobs.Refusal                         `json:"returned,omitempty"`
}

// Queue holds the grants of one executor. It is safe for concurrent use.
type Queue[T any] struct {
	now   func() time.Duration
	start func([]T, time.Duration) error

	mu       sync.Mutex
	pools    map[uint32]*pool[T]
	running  map[entropy.AssignmentID]run[T]
	returned []jobs.Refusal
	waiting  int // number of waiting grants in all pools
	starting []T // an empty buffer for the argument of start

	urgent   bool          // a job has ended that the control plane shows as running
	low      int           // Gather ends when no more than this many grants wait
	gathered chan struct{} // closed to end Gather; nil while no Gather is running
}

type pool[T any] struct {
	waiting        []*Item[T]
	slots, running int
	failures       int // number of consecutive failures

	runTime, lastStart, pausedUntil time.Duration
}

type run[T any] struct {
	pool     *pool[T]
	began    time.Duration
	reported bool
}

// New returns an empty queue. It calls start with its lock held. That function must either record all the jobs in the
// spool and start them, or return an error and start none; see [Record]. It must not keep the slice.
func New[T any](now func() time.Duration, start func(jobs []T, startBy time.Duration) error) *Queue[T] {
	return &Queue[T]{now: now, start: start, pools: map[uint32]*pool[T]{}, running: map[entropy.AssignmentID]run[T]{}}
}

// Update applies an order, and returns the next report. It takes ownership of o.Items.
func (q *Queue[T]) Update(o Order[T]) (r Report) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	q.add(o.Items, now)
	for number, p := range q.pools {
		if !o.Recall {
			q.fill(p, now)
		}
		if o.Recall || p.stalled(now) {
			q.giveBack(p)
		}
		if p.running == 0 && now-p.lastStart > forgetAfter {
			delete(q.pools, number)
		}
	}
	r.Started = map[entropy.AssignmentID]time.Duration{}
	for id, x := range q.running {
		if !x.reported && now-x.began >= reportAfter {
			x.reported = true
			q.running[id], r.Started[id] = x, x.began
		}
	}
	r.Returned, q.returned = q.returned, nil
	q.checkGather()
	return r
}

func (q *Queue[T]) add(items []Item[T], now time.Duration) {
	slots := map[*pool[T]]int{}
	for i := range items {
		g := items[i].Grant
		p := q.pools[g.Pool]
		if p == nil {
			p = &pool[T]{lastStart: now}
			q.pools[g.Pool] = p
		}
		slots[p] = max(slots[p], g.Slots)
		p.slots, p.waiting = slots[p], append(p.waiting, &items[i])
	}
	q.waiting += len(items)
}

func (p *pool[T]) stalled(now time.Duration) bool {
	return len(p.waiting) > 0 && (now >= p.waiting[0].StartBy || now-p.lastStart > minStall+3*cmp.Or(p.runTime, firstRunTime))
}

// fill starts as many of a pool's waiting grants as it has free slots.
func (q *Queue[T]) fill(p *pool[T], now time.Duration) {
	next := p.waiting[:max(0, min(p.slots-p.running, len(p.waiting)))]
	if len(next) == 0 {
		return
	}
	q.starting = slices.Grow(q.starting, len(next))
	jobs, startBy := q.starting[:len(next)], next[0].StartBy
	defer clear(jobs)
	for i := range next {
		jobs[i], startBy = next[i].Job, min(startBy, next[i].StartBy)
	}
	if now < p.pausedUntil || now >= startBy || q.start(jobs, startBy) != nil { // the jobs come back as normal assignments, and that path reports the error
		q.giveBack(p)
		return
	}
	for i := range next {
		q.running[next[i].ID] = run[T]{pool: p, began: now}
	}
	clear(next)
	p.waiting, p.running, p.lastStart = p.waiting[len(next):], p.running+len(next), now
	q.waiting -= len(next)
}

func (q *Queue[T]) giveBack(p *pool[T]) {
	for i := range p.waiting {
		q.returned = append(q.returned, jobs.Refusal{JobID: p.waiting[i].JobID, AssignmentID: p.waiting[i].ID, Transient: true})
	}
	q.waiting -= len(p.waiting)
	p.waiting = nil
}

// Done frees the slots of ended jobs and starts waiting grants. Call it for all jobs, granted or not.
func (q *Queue[T]) Done(exits ...spool.Exit) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	for i := range exits {
		x, granted := q.running[exits[i].ID()]
		if q.urgent = q.urgent || !granted || x.reported; !granted {
			continue
		}
		delete(q.running, exits[i].ID())
		p, took := x.pool, now-x.began
		p.running--
		p.runTime = (7*cmp.Or(p.runTime, took) + took) / 8
		if p.failures++; exits[i].Completion.Outcome == jobs.OutcomeSucceeded {
			p.failures = 0
		} else if p.failures >= maxFailures {
			p.pausedUntil = now + failurePause
		}
	}
	for _, p := range q.pools {
		q.fill(p, now)
	}
	q.checkGather()
}

// Recall gives up all waiting grants. The next report lists them as returned.
func (q *Queue[T]) Recall() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range q.pools {
		q.giveBack(p)
	}
}

// Sync waits until any starts in progress have been written to the spool.
func (q *Queue[T]) Sync() { q.Done() }

// Gather waits for results to accumulate, so that they share one disk flush on the worker and one commit on the control
// plane. It returns when half of the waiting jobs have started, which leaves time to claim more, or after
// maxResultDelay. It returns immediately if no jobs are waiting.
func (q *Queue[T]) Gather(ctx context.Context) {
	gathered := make(chan struct{})
	q.mu.Lock()
	q.low, q.gathered = q.waiting/2, gathered
	q.checkGather()
	q.mu.Unlock()
	select {
	case <-gathered:
	case <-ctx.Done():
	case <-time.After(maxResultDelay):
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.urgent, q.gathered = false, nil
}

func (q *Queue[T]) checkGather() {
	if q.gathered != nil && (q.urgent || q.waiting <= q.low) {
		close(q.gathered)
		q.gathered = nil
	}
}
