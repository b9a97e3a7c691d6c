package actors

import (
	"bytes"
	"context"
	"sync"

	"github.com/entropy-fabric/entropy"
)

// What a completion carries is stored before the completion is decided. If that fails, the verdict
// has the worker upload it, and so learn what is wrong.

// logPutter is a [Store] that stores the whole output of many assignments with one flush.
type logPutter interface {
	PutLogs(map[entropy.AssignmentID]*entropy.Attachment) error
}

func askForUpload(reply *entropy.CompletionReply, err error) {
	reply.Verdict, reply.Message = entropy.VerdictReupload, err.Error()
}

// storeResults makes the output and artifacts of those completions permanent that have no verdict
// yet. It reports for each whether its artifacts were not published; see [System.publish].
func (s *System) storeResults(ctx context.Context, items []entropy.Completion, replies []entropy.CompletionReply) (unpublished []bool) {
	unpublished = make([]bool, len(items))
	outputs := make(map[entropy.AssignmentID]*entropy.Attachment)
	var files sync.WaitGroup
	var charges []func(stored bool)
	for i := range items {
		c, reply := &items[i], &replies[i]
		if a := c.Attached; reply.Verdict == "" && a != nil && len(a.Stdout)+len(a.Stderr) > 0 {
			if done, err := s.admitOutput(ctx, c); err != nil {
				askForUpload(reply, err)
			} else {
				outputs[c.AssignmentID], charges = a, append(charges, done)
			}
		}
		if reply.Verdict == "" && len(c.Artifacts) > 0 {
			files.Go(func() { unpublished[i] = !s.stageAttachedFiles(ctx, c, reply) || !s.publish(ctx, c, reply) })
		}
	}
	err := s.putLogs(ctx, outputs)
	for _, done := range charges {
		done(err == nil)
	}
	files.Wait()
	for i := range items {
		switch a := items[i].AssignmentID; {
		case outputs[a] == nil:
		case err != nil:
			askForUpload(&replies[i], err)
		default:
			s.bell.ring(logKey(a))
		}
	}
	return unpublished
}

// admitOutput checks attached output as [System.AppendLog] checks an upload.
func (s *System) admitOutput(ctx context.Context, c *entropy.Completion) (done func(stored bool), err error) {
	if err := s.mayAccept(ctx, c.JobID, c.AssignmentID); err != nil {
		return nil, err
	}
	return s.chargeAttached(ctx, c)
}

func (s *System) putLogs(ctx context.Context, outputs map[entropy.AssignmentID]*entropy.Attachment) error {
	if p, ok := s.cfg.Store.(logPutter); ok {
		return p.PutLogs(outputs)
	}
	for a, output := range outputs {
		for i, data := range [][]byte{output.Stdout, output.Stderr} {
			if _, err := s.cfg.Store.AppendLog(a, [...]string{stdout, stderr}[i], 0, data); err != nil {
				return err
			}
		}
		if _, err := s.cfg.Store.Publish(ctx, a, nil); err != nil {
			return err
		}
	}
	return nil
}

// stageAttachedFiles stages the artifacts that a completion carries, and reports whether it may be decided.
func (s *System) stageAttachedFiles(ctx context.Context, c *entropy.Completion, reply *entropy.CompletionReply) bool {
	for i := 0; c.Attached != nil && i < min(len(c.Attached.Files), len(c.Artifacts)); i++ {
		u := entropy.ArtifactUpload{JobID: c.JobID, AssignmentID: c.AssignmentID, SHA256: c.Artifacts[i].SHA256, Size: c.Artifacts[i].Size}
		if _, err := s.StageArtifact(ctx, u, bytes.NewReader(c.Attached.Files[i])); err != nil {
			askForUpload(reply, err)
			return false
		}
	}
	return true
}
