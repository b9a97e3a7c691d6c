package actors

import (
	"fmt"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// retries limits the number of concurrent retries, so that an outage does not cause a retry storm (J-7). A job is
// granted a retry slot before it is requeued, and holds it from then on. A job that gets none is woken as soon
// as one is free. It is safe for concurrent use.
type retries struct {
	wake func(entropy.JobID)

	mu      sync.Mutex
	policy  *entropy.Policy
	total   int
	queues  map[string]int
	granted map[entropy.JobID]bool    // jobs that have a slot but have not been requeued yet
	asked   map[entropy.JobID]bool    // jobs that are still waiting for a slot
	waiting map[string][]waitingRetry // by queue, in request order
	last    uint64
}

type waitingRetry struct {
	id entropy.JobID
	no uint64 // sequence number of the request
}

func newRetries(wake func(entropy.JobID)) *retries {
	return &retries{wake: wake, policy: new(entropy.Policy), queues: make(map[string]int), granted: make(map[entropy.JobID]bool),
		asked: make(map[entropy.JobID]bool), waiting: make(map[string][]waitingRetry)}
}

// RetrySlot grants a slot to a job whose backoff has elapsed, or puts it on the waiting list. It is idempotent.
func (r *retries) RetrySlot(j *entropy.Job) bool {
	queue := j.QueueName()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.granted[j.ID] {
		return true
	}
	if !r.free(queue) {
		if !r.asked[j.ID] {
			r.last++
			r.asked[j.ID] = true
			r.waiting[queue] = append(r.waiting[queue], waitingRetry{j.ID, r.last})
		}
		return false
	}
	r.granted[j.ID] = true
	r.add(queue, 1)
	return true
}

func (r *retries) free(queue string) bool { return r.freeAfter(queue, 0, 0) }

// freeAfter reports whether a retry slot would still be free after additional slots were taken. The all argument is
// their number across all queues, and the same argument their number in this queue.
func (r *retries) freeAfter(queue string, all, same int) bool {
	limit := r.policy.Queues[queue].MaxRetrying
	return (r.policy.MaxRetrying == 0 || r.total+all < r.policy.MaxRetrying) && (limit == 0 || r.queues[queue]+same < limit)
}

// raiseLimitCommand returns the CLI command that raises the limit to allow one more retry in a queue.
func (r *retries) raiseLimitCommand(queue string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if limit := r.policy.Queues[queue].MaxRetrying; limit > 0 && r.queues[queue] >= limit {
		return fmt.Sprintf("entropy queue set %s --max-retrying %d", queue, r.queues[queue]+1)
	}
	return fmt.Sprintf("entropy policy set --max-retrying %d", r.total+1)
}

func (r *retries) add(queue string, n int) {
	r.total += n
	if r.queues[queue] += n; r.queues[queue] == 0 {
		delete(r.queues, queue)
	}
}

// changed applies a committed change. before is nil or zero for a new job.
func (r *retries) changed(before, j *entropy.Job) {
	if len(j.Edits) > 0 && before != nil && before.QueueName() != j.QueueName() {
		r.move(before, j.QueueName())
	}
	had := before != nil && before.Retried()
	has := j.Retried()
	if had == has && (has || awaitsSlot(j)) {
		return
	}
	r.mu.Lock()
	queue := j.QueueName()
	if r.granted[j.ID] && !awaitsSlot(j) {
		delete(r.granted, j.ID) // from now on the job's state determines whether it holds a slot
		r.add(queue, -1)
	}
	if !awaitsSlot(j) {
		delete(r.asked, j.ID)
	}
	switch {
	case has && !had:
		r.add(queue, 1)
	case had && !has:
		r.add(queue, -1)
	}
	next := r.next()
	r.mu.Unlock()
	for _, id := range next {
		r.wake(id)
	}
}

func awaitsSlot(j *entropy.Job) bool { return j.State == entropy.Retrying && !j.Stopped }

// move transfers a job's slot, or its request for one, to another queue.
func (r *retries) move(j *entropy.Job, to string) {
	r.mu.Lock()
	if j.Retried() || r.granted[j.ID] {
		r.add(j.QueueName(), -1)
		r.add(to, 1)
	}
	delete(r.asked, j.ID)
	next := append(r.next(), j.ID)
	r.mu.Unlock()
	for _, id := range next {
		r.wake(id)
	}
}

// next dequeues and returns the waiting jobs for which a slot is now free, oldest first. They get the slot when
// they call RetrySlot again.
func (r *retries) next() (ids []entropy.JobID) {
	if len(r.waiting) == 0 {
		return nil
	}
	told := make(map[string]int)
	for {
		first := ""
		for queue := range r.waiting {
			list := r.trimStale(queue)
			if len(list) > 0 && (first == "" || list[0].no < r.waiting[first][0].no) && r.freeAfter(queue, len(ids), told[queue]) {
				first = queue
			}
		}
		if first == "" {
			return ids
		}
		id := r.waiting[first][0].id
		ids = append(ids, id)
		told[first]++
		delete(r.asked, id)
		if r.waiting[first] = r.waiting[first][1:]; len(r.waiting[first]) == 0 {
			delete(r.waiting, first)
		}
	}
}

// trimStale drops stale entries from the front of a queue's waiting list, and returns the list.
func (r *retries) trimStale(queue string) []waitingRetry {
	list := r.waiting[queue]
	for len(list) > 0 && !r.asked[list[0].id] {
		list = list[1:]
	}
	if r.waiting[queue] = list; len(list) == 0 {
		delete(r.waiting, queue)
	}
	return list
}

// waits reports whether a job is on the waiting list.
func (r *retries) waits(id entropy.JobID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.asked[id]
}

// start sets the initial number of slots in use, by queue.
func (r *retries) start(queues map[string]int) {
	for queue, n := range queues {
		r.add(queue, n)
	}
}

// setPolicy applies a new policy, and wakes the jobs that now fit its limits.
func (r *retries) setPolicy(p *entropy.Policy) {
	r.mu.Lock()
	r.policy = p
	next := r.next()
	r.mu.Unlock()
	for _, id := range next {
		r.wake(id)
	}
}

// retryLevels limits concurrent retries separately for each depth in a job tree; ordinary jobs have depth 0. A shared
// limit could deadlock: a queued retry holds the last retry slot and waits for an actor job to free its worker, while
// that actor waits for a child that needs a retry slot.
type retryLevels [jobs.MaxDepth + 1]*retries

func newRetryLevels(wake func(entropy.JobID)) (l retryLevels) {
	for i := range l {
		l[i] = newRetries(wake)
	}
	return l
}

func (l *retryLevels) of(j *entropy.Job) *retries {
	return l[min(len(j.Ancestors()), jobs.MaxDepth)]
}

// RetrySlot asks for a slot at the job's depth.
func (l *retryLevels) RetrySlot(j *entropy.Job) bool { return l.of(j).RetrySlot(j) }

func (l *retryLevels) waits(id entropy.JobID) bool {
	return slices.ContainsFunc(l[:], func(r *retries) bool { return r.waits(id) })
}

// startDescendant moves a descendant's retry slot to the job's depth in its tree. At startup, all slots are first
// counted at depth 0.
func (l *retryLevels) startDescendant(j *entropy.Job) {
	if j.Retried() {
		l[0].add(j.QueueName(), -1)
		l.of(j).add(j.QueueName(), 1)
	}
}

func (l *retryLevels) setPolicy(p *entropy.Policy) {
	for _, r := range l {
		r.setPolicy(p)
	}
}
