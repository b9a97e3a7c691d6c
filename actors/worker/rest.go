package worker

import "github.com/entropy-fabric/entropy/internal/retry"

// polls wakes the polls for directives and for tunnels. Both concern jobs, so a worker
// without jobs rests: only its claim stays open. That halves its connections. The control
// plane ends the claim early when it has something to say; failing that, the answer to the
// next heartbeat says it.
type polls struct {
	directives, tunnels chan struct{} // each holds a token when its poll is due
}

func newPolls() polls { return polls{make(chan struct{}, 1), make(chan struct{}, 1)} }

// wake has each poll made at least once more.
func (p polls) wake() {
	for _, due := range []chan struct{}{p.directives, p.tunnels} {
		retry.Wake(due)
	}
}

// awaitPoll blocks while the worker rests and the poll is not due. It reports false when the
// session has ended. A drained worker has no claim open, so it does not rest.
func (s *session) awaitPoll(due <-chan struct{}) bool {
	if s.reg.Rests && s.n.slots.used() == 0 && !s.n.wanted.draining() && !s.n.triggers.active() {
		select {
		case <-due:
		case <-s.ctx.Done():
		}
	}
	return s.ctx.Err() == nil
}
