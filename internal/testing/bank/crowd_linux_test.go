package bank

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// visitor begins the name of an account whose turns are slow, and reply with the name of their worker.
const visitor = "visitor-"

// crowd is a number of visitors who ask again and again. They keep runners busy, so that the kind gets more of them, and the
// accounts move between those.
type crowd struct {
	visitors sync.WaitGroup
	leaving  atomic.Bool
	workers  sync.Map // that have served a visitor
}

// gatherCrowd adds visitors until runners on two workers serve at the same time.
func (b *bank) gatherCrowd() {
	c, size := new(crowd), 0
	b.crowd = c
	b.Sh("touch crowd")
	await.Until(b.t, "runners on two workers have served", func() bool {
		page, err := b.client.Jobs(b.ctx, entropy.JobFilter{Name: "account/", States: []entropy.State{entropy.Running}})
		b.check(err)
		running, serving := map[entropy.WorkerID]bool{}, map[entropy.WorkerID]bool{}
		for _, j := range page.Jobs {
			worker := j.LastAttempt().WorkerID
			running[worker] = true
			if _, served := c.workers.Load(string(worker)); served {
				serving[worker] = true
			}
		}
		for ; size < b.visitors || len(running) == 1 && size < len(page.Jobs)*b.visitors; size++ { // several runners may share a worker
			name := fmt.Sprint(visitor, size)
			c.visitors.Go(func() { b.visit(c, name) })
		}
		return len(serving) >= 2
	})
}

func (b *bank) visit(c *crowd, name string) {
	for !c.leaving.Load() && b.ctx.Err() == nil {
		var worker string
		if accounts.Named(name).Ask(b.ctx, b.client, Message{}, &worker) == nil { // the fault may fail it
			c.workers.Store(worker, true)
		}
	}
}

// amidCrowd returns a fault that strikes while the crowd leaves. Its runners all still have loans.
func (b *bank) amidCrowd(fault func()) func() {
	return func() {
		b.crowd.leaving.Store(true)
		b.Sh("rm crowd")
		fault()
		left := make(chan struct{})
		go func() { b.crowd.visitors.Wait(); close(left) }()
		await.Value(b.t, "the replies to the visitors", left)
	}
}
