package bank

import (
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// visitor begins the name of an account whose turn lasts until the file "crowd" is removed.
const visitor = "visitor-"

// gatherCrowd fills a runner with visitors, so that the accounts move to a second one. Each worker has room for one runner.
func (b *bank) gatherCrowd() {
	b.Sh("touch crowd")
	for i := range b.visitors {
		b.check(accounts.Named(fmt.Sprint(visitor, i)).Send(b.ctx, b.client, Message{}))
	}
	describe := func() string {
		return "runners on two workers serve\n" + b.Sh("entropy status; entropy workers; entropy ps --name account/; entropy explain 'account/%s'; true", AccountName(2))
	}
	await.UntilWithin(b.t, await.Limit, describe, func() bool {
		b.check(accounts.Named(AccountName(2)).Send(b.ctx, b.client, Message{}))
		page, err := b.client.Jobs(b.ctx, entropy.JobFilter{Name: "account/", States: []entropy.State{entropy.Running}})
		b.check(err)
		serving := map[entropy.WorkerID]bool{}
		for _, j := range page.Jobs {
			if j, err = b.client.Job(b.ctx, j.ID); err == nil && j.State == entropy.Running && j.Serving() {
				serving[j.LastAttempt().WorkerID] = true
			}
		}
		return len(serving) >= 2
	})
}

// amidCrowd returns a fault that strikes while the crowd leaves, and the accounts move back to the first runner.
func (b *bank) amidCrowd(fault func()) func() {
	return func() {
		b.Sh("rm crowd")
		fault()
	}
}
