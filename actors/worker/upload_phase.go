package worker

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// A heartbeat lists an attempt whose result is being uploaded with jobs.PhaseSent. The control plane then gives the
// job's slot to the next job, and restores the attempt's lease if an outage has ended it.

// longUpload is the duration after which an upload causes an early heartbeat.
const longUpload = time.Second

// beginUpload queues a result whose files must be uploaded before its completion.
func (o *outbox) beginUpload(r *result, to *queue[*result]) {
	o.mu.Lock()
	r.uploads = true
	o.mu.Unlock()
	to.put(r)
}

// reportIfLong sends an early heartbeat after longUpload, unless the timer is stopped.
func (n *Node) reportIfLong() *time.Timer {
	return time.AfterFunc(longUpload, func() { retry.Wake(n.evac.news) })
}

// markUploads sets the phase of the results in held that are being uploaded, and returns their number.
func (o *outbox) markUploads(held []entropy.Held) (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range held {
		if r := o.tracked[held[i].AssignmentID]; r != nil && r.uploads && !r.reported && o.parked[held[i].AssignmentID] == nil && held[i].Spooled {
			held[i].Phase = jobs.PhaseSent
			n++
		}
	}
	return n
}
