package worker

import (
	"cmp"
	"io"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// changesWait lets a job's changes wait for disk space on the control plane without being read again.
type changesWait struct {
	allowed  bool                  // if false, the files that fit are stored without the others
	tooLarge bool                  // the disk can never hold all the files, so they do not wait
	offers   []jobs.ArtifactUpload // the blobs that must fit before the next try
}

// offerAgain begins a try to deliver changes. It returns CodeDiskFull if they may wait, and still do not fit.
func (s *session) offerAgain(w *changesWait, mayWait bool) error {
	if w.allowed = mayWait && !w.tooLarge; !w.allowed {
		return nil
	}
	return w.filter(s.offer(w.offers))
}

// filter returns err if it is a reason to wait, and otherwise nil. A disk that is too small ends all waiting.
func (w *changesWait) filter(err error) error {
	if floor.TooSmall(err) {
		w.allowed, w.tooLarge = false, true
	}
	if w.allowed && noRoom(err) {
		return err
	}
	return nil
}

// stagePacked uploads a job's changes, and adds them to c. If they may wait, it stops at CodeDiskFull.
func (s *session) stagePacked(p *changes.Packed, start *shipped.State, c *jobs.Completion, w *changesWait) (err error) {
	to := &changesSender{s: s, c: c, wait: w}
	w.offers = nil
	if blobs, total := p.Blobs(); w.allowed && total >= tree.LargeFile {
		for _, b := range blobs {
			if b.Size > floor.Small {
				w.offers = append(w.offers, to.upload(b, total))
			}
		}
	}
	if refusal := w.filter(s.offer(w.offers)); refusal != nil {
		return refusal
	}
	c.Delivery.Changes, err = p.Upload(s.ctx, start, to)
	return cmp.Or(to.refusal, err)
}

// changesSender stages the blobs of a job's changes, and lists them in its completion.
type changesSender struct {
	s *session

	mu      sync.Mutex
	c       *jobs.Completion
	wait    *changesWait
	refusal error // why the changes must wait
}

func (to *changesSender) upload(b tree.Blob, total int64) jobs.ArtifactUpload {
	return jobs.ArtifactUpload{JobID: to.c.JobID, AssignmentID: to.c.AssignmentID, SHA256: b.SHA256, Size: b.Size, Changes: total}
}

// Send implements [changes.Sender].
func (to *changesSender) Send(b tree.Blob, content io.ReaderAt, total int64) error {
	to.mu.Lock()
	refusal := to.refusal
	to.mu.Unlock()
	if refusal != nil {
		return refusal
	}
	done, err := to.s.stageContent(to.upload(b, total), "the project's changes", content)
	to.mu.Lock()
	defer to.mu.Unlock()
	if to.wait.filter(err) != nil {
		to.refusal, to.wait.offers = err, append(to.wait.offers, to.upload(b, total))
	}
	if !done {
		return cmp.Or(err, errInterrupted)
	}
	to.c.Blobs = append(to.c.Blobs, entropy.Artifact{SHA256: b.SHA256, Size: b.Size})
	return nil
}

// Keep implements [changes.Sender]. Large files are cached once they are delivered; see cacheChanges.
func (to *changesSender) Keep(b tree.Blob, content []byte) {
	to.s.n.cache.AdoptPack(to.s.ctx, b, content)
}
