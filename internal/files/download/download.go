// Package download gets the files of jobs from the control plane: artifacts, and the changes to a project.
//
// It verifies each file and syncs it under a temporary name. The caller decides where the file goes. Downloads run
// concurrently, and continue after an interruption. A large file also continues in a later process.
package download

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/flush"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// Concurrency is the number of requests that run at once.
	Concurrency = 16
	// maxAhead limits the requests whose files wait for an earlier one, and so the temporary files that a crash leaves.
	maxAhead = 4 * Concurrency
	// MaxNamedFailures limits the files that are named as not written. The others are counted.
	MaxNamedFailures = 20
	// flushIdle is how long written files wait for another one before they are synced.
	flushIdle = 10 * time.Millisecond
)

// Source names a list of stored content: the artifacts of an attempt, or a job's changes.
type Source struct {
	Job     entropy.JobID
	Attempt int // 0 for the job's result
	Changes bool
}

// Blob is an item of a [Source].
type Blob struct {
	Name  string // of an artifact; for changes, the hash
	Size  int64
	Index int // an artifact's position in the list
}

// File is a file to download, or a link to create.
type File struct {
	entropy.Artifact
	From   Source
	Blob   Blob  // has the content
	Offset int64 // in Blob
	// Copy may name a file below the root with the same content. The file is then downloaded only if that one differs.
	Copy string

	Dir      string    // the directory for the temporary file, relative to the root; it is created if necessary
	Target   string    // if set, the file is a symbolic link
	Modified time.Time // zero means now
}

// Client downloads from one control plane.
type Client struct {
	Service  entropy.Service
	Patience *retry.Patience
	Progress func(files, bytes int64) // is called from several goroutines with what has just arrived; may be nil
	Warn     func(error)              // is told of further files that failed, after the first; may be nil
}

func (c *Client) progress(files, bytes int64) {
	if c.Progress != nil {
		c.Progress(files, bytes)
	}
}

// Read returns a manifest, or another blob that fits in memory. It does not verify the content.
func (c *Client) Read(ctx context.Context, from Source, name string) ([]byte, error) {
	quiet := &Client{Service: c.Service, Patience: c.Patience}
	s := quiet.newStream(ctx, &request{from: from, blobs: []Blob{{Name: name, Size: unknownSize}}})
	defer s.close()
	return io.ReadAll(io.LimitReader(s, tree.MaxManifest+1))
}

// transfer is one call of [Client.Files].
type transfer struct {
	*Client
	dirs      *directories
	files     []File
	drafts    []Draft // one for each file
	requests  []*request
	unflushed chan *Draft
}

// Files downloads files below root. It calls place for each of them in order, in the caller's goroutine. If a file is
// missing, is corrupt or cannot be written, Files continues with the others and returns an error at the end. A mode
// applies exactly for an artifact, and is subject to the umask for a change.
func (c *Client) Files(ctx context.Context, root *os.Root, files []File, place func(i int, d *Draft) error) error {
	if removeLeftovers(root); len(files) == 0 {
		return nil
	}
	t := &transfer{Client: c, dirs: &directories{root: root, id: randomName()[:idLength]}, files: files, drafts: make([]Draft, len(files)),
		unflushed: make(chan *Draft, flush.Batch/2)}
	defer t.announce()()
	defer t.dirs.close()
	for i := range files {
		t.drafts[i] = Draft{want: &files[i], dirs: t.dirs, done: make(chan struct{})}
	}
	t.requests = plan(t.drafts)
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var flusher sync.WaitGroup
	flusher.Go(t.flush)
	var failure error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		failure = tree.Parallel(running, len(t.requests), Concurrency, t.receive)
		close(t.unflushed)
		flusher.Wait()
	}()
	err := t.placeAll(ctx, ended, stop, place)
	<-ended
	return cmp.Or(failure, context.Cause(running), err)
}

// receive downloads the files of a request. It returns an error only if the whole transfer must stop.
func (t *transfer) receive(ctx context.Context, i int) error {
	if i >= maxAhead {
		select {
		case <-t.requests[i-maxAhead].placed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	r := t.requests[i]
	s := t.newStream(ctx, r)
	defer s.close()
	for k, d := range r.drafts {
		switch d.err = d.write(s, r.blobOf[k]); {
		case ctx.Err() != nil || s.failure != nil:
			d.keep()
			return cmp.Or(context.Cause(ctx), s.failure)
		case d.err != nil || d.file == nil:
			d.finish(d.err)
		case d.want.Size >= LargeFile:
			d.finish(d.file.Sync())
		default:
			t.unflushed <- d
		}
	}
	return nil
}

// flush syncs small files in batches, because a sync of many costs little more than a sync of one.
func (t *transfer) flush() {
	for first := range t.unflushed {
		drafts := t.batch(first)
		files := make([]*os.File, len(drafts))
		for i, d := range drafts {
			files[i] = d.file
		}
		for i, err := range flush.Files(files) {
			drafts[i].finish(err)
		}
	}
}

// batch collects the files that follow the first one, until there are enough or they stop arriving.
func (t *transfer) batch(first *Draft) []*Draft {
	drafts := []*Draft{first}
	for idle := time.NewTimer(flushIdle); len(drafts) < cap(t.unflushed); idle.Reset(flushIdle) {
		select {
		case d, ok := <-t.unflushed:
			if !ok {
				return drafts
			}
			drafts = append(drafts, d)
		case <-idle.C:
			return drafts
		}
	}
	return drafts
}

// placeAll passes the files to place, up to the first one that the transfer has given up, and returns their errors.
func (t *transfer) placeAll(ctx context.Context, ended <-chan struct{}, stop context.CancelCauseFunc, place func(int, *Draft) error) error {
	var first error
	i, bad, stopped := -1, 0, false
	for _, r := range t.requests {
		for _, d := range r.drafts {
			i++
			arrived := d.await(ended)
			if stopped = stopped || !arrived || ctx.Err() != nil; stopped {
				d.keep()
				continue
			}
			if d.err == nil {
				d.err = place(i, d)
			}
			if d.err == nil {
				t.progress(1, 0)
				continue
			}
			d.remove()
			if stopped = errors.Is(d.err, syscall.EPIPE); stopped {
				stop(d.err)
			} else if bad++; first == nil {
				first = d.err
			} else if bad <= MaxNamedFailures && t.Warn != nil && !errors.Is(d.err, first) {
				t.Warn(d.err)
			}
		}
		close(r.placed)
	}
	if bad > 1 {
		return fmt.Errorf("%d files could not be written; the first error: %w", bad, first)
	}
	return first
}
