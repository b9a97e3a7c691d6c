package deadline

import (
	"sync/atomic"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// blockingTarget is a run whose Term waits until release is closed.
type blockingTarget struct {
	release        chan struct{}
	termed, killed atomic.Bool
}

func (b *blockingTarget) Term(entropy.Reason) { b.termed.Store(true); <-b.release }
func (b *blockingTarget) Kill()               { b.killed.Store(true) }

func TestABlockedRunDoesNotDelayOthers(t *testing.T) {
	w, err := NewWatch()
	if err != nil {
		t.Fatal(err)
	}
	blocked, other := &blockingTarget{release: make(chan struct{})}, &blockingTarget{release: make(chan struct{})}
	close(other.release)
	w.Add("blocked", Limits{Timeout: 1, Grace: 1}, blocked)
	await.Until(t, "the first run's timeout", blocked.termed.Load)
	w.Add("other", Limits{Timeout: 1, Grace: 1}, other)
	await.Until(t, "the other run to be killed", other.killed.Load)
	if blocked.killed.Load() {
		t.Error("Kill overtook Term")
	}
	close(blocked.release)
	await.Until(t, "the first run to be killed", blocked.killed.Load)
	w.Close()
}
