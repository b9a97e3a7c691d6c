package content

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	// publishWait is how long a completion waits for its files to be published. With a synchronous standby, that includes
	// copying them there, and the other completions of the call must not wait for it.
	publishWait = 500 * time.Millisecond

	// backgroundSize is the total size above which files may be published in the background. Smaller files reach a
	// standby about as fast as the completion itself.
	backgroundSize = 256 << 10

	// outcomeKept is how long the outcome of a slow publication waits for the worker to repeat its completion.
	outcomeKept = 5 * time.Minute
)

var errPublishing = entropy.Errorf(entropy.CodeUnavailable, "its files are still being stored")

// publisher publishes files in the background. The zero value is ready, and safe for concurrent use.
type publisher struct {
	publications sync.Map // by publicationKey
}

// publication is one call of [Store.Publish].
type publication struct {
	done    chan struct{}
	missing []string
	err     error
}

// publicationKey identifies the files of a completion, or of the delivery that follows it.
func publicationKey(c *jobs.Completion, files []entropy.Artifact) string {
	parts := []string{string(c.AssignmentID)}
	if c.Delivery != nil {
		parts = append(parts, "delivery")
	}
	for i := range files {
		parts = append(parts, files[i].SHA256, strconv.FormatInt(files[i].Size, 10))
	}
	return strings.Join(parts, " ")
}

// publish is like [Store.Publish], but returns errPublishing if large files take long. The work then continues, and a
// later call returns its outcome.
func (p *publisher) publish(ctx context.Context, store Store, c *jobs.Completion, files []entropy.Artifact) ([]string, error) {
	var size int64
	for i := range files {
		size += files[i].Size
	}
	if size <= backgroundSize {
		return store.Publish(ctx, c.AssignmentID, files)
	}
	key, wait := publicationKey(c, files), time.Duration(0)
	v, repeated := p.publications.LoadOrStore(key, &publication{done: make(chan struct{})})
	pub, _ := v.(*publication)
	if id := c.AssignmentID; !repeated {
		wait = publishWait
		go func() {
			defer close(pub.done)
			pub.missing, pub.err = store.Publish(context.WithoutCancel(ctx), id, files)
		}()
	}
	if !pub.await(wait) {
		if !repeated {
			go func() {
				<-pub.done
				time.AfterFunc(outcomeKept, func() { p.publications.CompareAndDelete(key, pub) })
			}()
		}
		return nil, errPublishing
	}
	if !repeated || pub.err != nil || len(pub.missing) > 0 { // a slow success stays, because the completion may have more to wait for
		p.publications.CompareAndDelete(key, pub)
	}
	return pub.missing, pub.err
}

// await reports whether the publication has ended, or ends within d.
func (p *publication) await(d time.Duration) bool {
	select {
	case <-p.done:
	case <-time.After(d):
	}
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}
