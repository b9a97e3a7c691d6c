package worker

import (
	"io"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
)

// Small output and artifacts are attached to the job's completion. If that fails, they are uploaded separately
// like large ones, and the upload code handles the error.

const (
	// maxAttached bounds the output and artifacts of one completion, in bytes.
	maxAttached = 64 << 10
	// maxAttachedPerCall bounds all attachments of one call. Encoded, they fit a proxy's usual limit of 1 MiB.
	maxAttachedPerCall = 512 << 10
)

// attachedSize returns how many bytes of output and artifacts an exit has.
func attachedSize(x *spool.Exit) int64 {
	size := x.Stdout + x.Stderr
	for _, a := range x.Completion.Artifacts {
		size += a.Size
	}
	return size
}

// attachable reports whether an exit's output and artifacts are small enough to attach to its completion.
func attachable(x *spool.Exit) bool {
	return !x.Checkpoint && len(x.Files) < fewArtifacts && attachedSize(x) <= maxAttached
}

// attach loads the output and artifacts to attach to each result in a batch, and returns the results to report now. A
// result whose attachment cannot be read, or does not fit in this request, goes back to the outbox.
func (s *session) attach(batch []*result) (now []*result) {
	room := int64(maxAttachedPerCall)
	for _, r := range batch {
		if r.attached = nil; !r.attaches {
			now = append(now, r)
			continue
		}
		if room -= attachedSize(&r.exit); room < 0 {
			s.n.out.ready.put(r)
		} else if r.attached = s.readAttachment(r); r.attached == nil {
			s.n.out.detach(r)
		} else {
			now = append(now, r)
		}
	}
	return now
}

// detach queues a result's output and artifacts for a separate upload before its completion.
func (o *outbox) detach(r *result) {
	r.attaches, r.attached = false, nil
	o.beginUpload(r, o.uploads)
}

// readAttachment reads a result's output and artifacts. It returns nil if they cannot be attached.
func (s *session) readAttachment(r *result) *jobs.Attachment {
	var a jobs.Attachment
	var ok bool
	if a.Stdout, ok = s.readOutput(r, workspace.Stdout, r.exit.Stdout); !ok {
		return nil
	}
	if a.Stderr, ok = s.readOutput(r, workspace.Stderr, r.exit.Stderr); !ok {
		return nil
	}
	for i := range r.exit.Files {
		content, err := readArtifact(&r.exit, i)
		if err != nil {
			return nil
		}
		a.Files = append(a.Files, content)
	}
	return &a
}

// readOutput reads size bytes of an output stream, and reports whether the log still had all of them.
func (s *session) readOutput(r *result, stream string, size int64) ([]byte, bool) {
	if size == 0 {
		return nil, true
	}
	if output := spooledOutput(&r.exit, stream); output != nil {
		return output, true
	}
	output := make([]byte, size)
	log := longlog.Log{Name: s.n.workspaceOf(r).Log(stream), Limit: s.n.conf.MaxLog}
	n, from, err := log.ReadAt(output, 0)
	return output, err == nil && from == 0 && n == len(output)
}

// spooledOutput returns a stream's output if it is stored in the exit record, and otherwise nil.
func spooledOutput(x *spool.Exit, stream string) []byte {
	switch {
	case x.Output == nil:
		return nil
	case stream == workspace.Stdout:
		return x.Output.Stdout
	}
	return x.Output.Stderr
}

// readArtifact returns the content of the i-th artifact, which must be small.
func readArtifact(x *spool.Exit, i int) ([]byte, error) {
	f, err := x.Open(i, workspace.Open)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content := make([]byte, x.Completion.Artifacts[i].Size)
	_, err = io.ReadFull(f, content)
	return content, err
}
