package content

import (
	"bytes"
	"context"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// askForUpload sets a reply that tells the worker to upload a job's output and artifacts separately. It is used when
// they came inline with the job's completion report and could not be stored. If the problem persists, the separate
// upload reports the error.

func askForUpload(reply *jobs.CompletionReply, err error) {
	reply.Verdict, reply.Message = jobs.VerdictReupload, err.Error()
}

// StoreResults stores the output and artifacts of each completion whose reply has no verdict yet. In the result,
// unpublished[i] is true if the artifacts of items[i] were not made permanent; see [Service.publish].
func (s Manager) StoreResults(ctx context.Context, items []jobs.Completion, replies []jobs.CompletionReply) (unpublished []bool) {
	unpublished = make([]bool, len(items))
	outputs := make(map[entropy.AssignmentID]*jobs.Attachment)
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
		if reply.Verdict == "" && len(c.Artifacts)+len(c.Blobs) > 0 {
			files.Go(func() { unpublished[i] = !s.stageAttachedFiles(ctx, c, reply) || !s.publish(ctx, c, reply) })
		}
	}
	err := s.cfg.Store.PutLogs(outputs)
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
			s.cfg.Bell.Ring(logKey(a))
		}
	}
	return unpublished
}

// admitOutput checks and charges the output that a completion carries inline, as [Service.AppendLog] does for uploaded
// output.
func (s *Service) admitOutput(ctx context.Context, c *jobs.Completion) (done func(stored bool), err error) {
	if err := s.cfg.Jobs.MayAccept(ctx, c.JobID, c.AssignmentID); err != nil {
		return nil, err
	}
	return s.cfg.Disk.ChargeAttached(ctx, c)
}

// stageAttachedFiles stages the artifacts that a completion carries, and reports whether it succeeded.
func (s *Service) stageAttachedFiles(ctx context.Context, c *jobs.Completion, reply *jobs.CompletionReply) bool {
	for i := 0; c.Attached != nil && i < min(len(c.Attached.Files), len(c.Artifacts)); i++ {
		u := jobs.ArtifactUpload{JobID: c.JobID, AssignmentID: c.AssignmentID, SHA256: c.Artifacts[i].SHA256, Size: c.Artifacts[i].Size}
		if _, err := s.StageArtifact(ctx, u, bytes.NewReader(c.Attached.Files[i])); err != nil {
			askForUpload(reply, err)
			return false
		}
	}
	return true
}

// publish makes a completion's artifacts permanent before its verdict is decided, and reports whether it did. A
// completion that can no longer be accepted needs no files. On other failures, publish sets a verdict in reply
// that makes the worker resend the completion, because a job must not succeed without its files.
func (s *Service) publish(ctx context.Context, c *jobs.Completion, reply *jobs.CompletionReply) bool {
	switch err := s.cfg.Jobs.MayAccept(ctx, c.JobID, c.AssignmentID); entropy.ErrorCode(err) {
	case "":
	case entropy.CodeSuperseded, entropy.CodeForbidden, entropy.CodeNotFound:
		return false
	default:
		reply.Verdict, reply.Message = jobs.VerdictRetry, err.Error()
		return false
	}
	missing, err := s.publisher.publish(ctx, s.cfg.Store, c, c.Artifacts)
	if err == nil && len(missing) == 0 && c.Delivery != nil && c.Delivery.Changes != nil {
		missing, err = s.publishChanges(ctx, c)
	}
	switch {
	case err != nil:
		reply.Verdict, reply.Message = jobs.VerdictRetry, err.Error()
		return false
	case len(missing) > 0:
		reply.Verdict, reply.Missing = jobs.VerdictReupload, missing
		reply.Message = "artifacts are missing or do not match"
		return false
	}
	return true
}
