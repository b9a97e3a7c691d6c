package notices

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// maxWaiting is the maximum number of messages per command that are queued in memory. Further messages stay on the bus.
	maxWaiting = 100_000
	// targetSlots is the maximum number of concurrent sends to one target.
	targetSlots = 8
	// Queued notifications are collected during a pause and then sent as one message. The pause starts at firstPause
	// and quadruples, up to longestPause, while more keep arriving.
	firstPause   = 3 * time.Second
	longestPause = time.Minute
)

// letter is one notification that is queued for a target. Several letters may be merged into one message.
type letter struct {
	task    *executor.Task
	summary string // the letter's text within a merged message; for an alarm, the full text
	state   string // for counting in a merged message, as in "failed"
	compose func(ctx context.Context) (text string, fields map[string]any, err error)

	withdrawn <-chan struct{}
	done      chan struct{} // closed when result and err are set
	result    any
	err       error
}

// address is a destination. Only letters with the same address may be merged.
type address struct {
	target    string
	recipient string // an e-mail address that replaces those of the target, or ""
	alarms    bool
}

// mailboxes queues notifications separately for each target, so that an unresponsive target does not delay the others. Several
// notifications may be merged into one message. Each is still a separate action, and gets that message's result.
type mailboxes struct {
	ctx     context.Context // ends with the notifier
	targets map[string]notify.Target
	send    func(ctx context.Context, t *executor.Task, to address, text string, fields map[string]any) (any, error)
	wanted  func(ctx context.Context, t *executor.Task) bool // false if the action was canceled

	mu      sync.Mutex
	slots   map[string]chan struct{} // by target
	waiting map[address][]*letter    // an address has an entry while its drain goroutine runs
}

// post queues a notification, and blocks until it has been sent or has failed.
func (m *mailboxes) post(ctx context.Context, to address, l *letter) (any, error) {
	l.withdrawn, l.done = ctx.Done(), make(chan struct{})
	m.mu.Lock()
	if m.slots[to.target] == nil {
		m.slots[to.target] = make(chan struct{}, targetSlots)
	}
	slots, t := m.slots[to.target], m.targets[to.target]
	if t.Kind == notify.Webhook && !t.Merge || l.task.DryRun() {
		m.mu.Unlock()
		m.deliver(ctx, slots, to, []*letter{l})
		return l.result, l.err
	}
	if _, running := m.waiting[to]; !running {
		go m.drain(slots, to)
	}
	m.waiting[to] = append(m.waiting[to], l)
	m.mu.Unlock()
	select {
	case <-l.done:
		return l.result, l.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// drain sends the letters queued for an address in batches, pausing between them. It returns when no letter arrived
// during a pause.
func (m *mailboxes) drain(slots chan struct{}, to address) {
	for pause := firstPause; retry.Sleep(m.ctx, pause) == nil; pause = min(4*pause, longestPause) {
		m.mu.Lock()
		letters := m.waiting[to]
		if m.waiting[to] = nil; len(letters) == 0 {
			delete(m.waiting, to)
			m.mu.Unlock()
			return
		}
		m.mu.Unlock()
		for len(letters) > 0 {
			n := fitting(letters, to, m.limit(to))
			m.deliver(m.ctx, slots, to, letters[:n])
			letters = letters[n:]
		}
	}
}

// deliver sends letters as one message, and sets their results.
func (m *mailboxes) deliver(ctx context.Context, slots chan struct{}, to address, letters []*letter) {
	var result any
	var err error
	select {
	case slots <- struct{}{}:
		if letters = slices.DeleteFunc(slices.Clone(letters), func(l *letter) bool { return m.dropWithdrawn(ctx, l) }); len(letters) > 0 {
			result, err = m.sendMerged(ctx, to, letters)
		}
		<-slots
	case <-ctx.Done():
		err = ctx.Err()
	}
	for _, l := range letters {
		l.result, l.err = result, err
		close(l.done)
	}
}

// dropWithdrawn fails a queued notification if the action attempt that queued it has ended, for example by
// cancellation. It reports whether it did.
func (m *mailboxes) dropWithdrawn(ctx context.Context, l *letter) bool {
	select {
	case <-l.withdrawn:
	default:
		if m.wanted(ctx, l.task) {
			return false
		}
	}
	l.err = context.Canceled
	close(l.done)
	return true
}
