package worker

import "github.com/entropy-fabric/entropy/internal/retry"

// polls wakes the worker's long polls for directives and for tunnels. Both concern jobs, so an idle worker suspends
// them and keeps only its long poll for jobs (the claim) open, which halves its connections. To wake an idle worker,
// the control plane answers the claim early. Failing that, the next heartbeat reply announces the directive or tunnel.
type polls struct {
	directives, tunnels chan struct{} // each is signaled when its poll is due
}

func newPolls() polls { return polls{make(chan struct{}, 1), make(chan struct{}, 1)} }

// wake makes each poll run at least once more.
func (p polls) wake() {
	for _, due := range []chan struct{}{p.directives, p.tunnels} {
		retry.Wake(due)
	}
}

// awaitPoll blocks while the worker is idle and the poll is not due. It reports false when the session has ended.
// A drained worker has no claim open, so it keeps polling.
func (s *session) awaitPoll(due <-chan struct{}) bool {
	if s.n.slots.used() == 0 && !s.n.directives.draining() && !s.n.triggers.active() {
		select {
		case <-due:
		case <-s.ctx.Done():
		}
	}
	return s.ctx.Err() == nil
}
