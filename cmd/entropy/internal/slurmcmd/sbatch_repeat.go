package slurmcmd

import (
	"context"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
)

// refuseReusedKey fails if this attempt of an actor has already used the idempotency key for a different job. The
// caller would otherwise get that job's result.
func (b *batchJob) refuseReusedKey() error {
	if b.sub.IdempotencyKey == "" || !submit.InActor(b.a) {
		return nil
	}
	spec := &b.sub.Spec
	work := uint64(crc32.ChecksumIEEE(fmt.Append(nil, scriptDigest(spec), spec.Batch.Dir.Path, spec.Env)))
	return submit.ChangeCounter(b.a, "key-"+string(b.id), func(first *uint64) (uint64, error) {
		if first != nil && *first != work {
			return 0, entropy.Errorf(entropy.CodeConflict,
				"this attempt has used the idempotency key for job %s, with another directory, script or variables; no new job was submitted", b.ref).
				WithHint("give each child its own key, as in --wrap with a first line of #ENTROPY --idempotency-key KEY")
		}
		return work, nil
	})
}

// checkRepeat tells the user if the submission has returned an existing job. It fails if that job's files cannot reach
// this directory.
func (b *batchJob) checkRepeat(ctx context.Context, created bool) error {
	if created || b.sub.IdempotencyKey == "" && b.outer == nil {
		return nil
	}
	j, err := cli.Patiently(ctx, b.a, func() (*entropy.Job, error) { return b.service.Job(ctx, b.id) })
	switch {
	case err != nil:
		return err
	case b.sub.IdempotencyKey == "":
		b.noteEarlierChild(j)
	case j.Spec.Batch != nil && dirid.ModeOf(&j.Spec) == dirid.InPlace && j.Spec.Batch.Dir.Path != b.sub.Spec.Batch.Dir.Path:
		return entropy.Errorf(entropy.CodeConflict, "job %s has this idempotency key, and its files go to %s", b.ref, cli.Printable(j.Spec.Batch.Dir.Path)).
			WithHint("give the new job its own key, or submit such jobs with --ship")
	default:
		b.a.Notef("job %s already has this idempotency key, so no new job was submitted", b.ref)
	}
	return nil
}

// noteEarlierChild is called when an actor's submission returned the existing job j. It prints a note if an earlier
// attempt of the actor submitted j. It prints nothing if j exists only because this attempt's request was sent twice.
func (b *batchJob) noteEarlierChild(j *entropy.Job) {
	if t := b.outer.LastAttempt(); t == nil || !j.CreatedAt.Before(t.AssignedAt) {
		return
	}
	text := fmt.Sprintf("an earlier run of job %s submitted job %s, so no new job was submitted", cli.JobRef(b.outer), b.ref)
	if old, now := j.Spec.Project, b.sub.Spec.Project; old != nil && now != nil && old.SHA256 != now.SHA256 {
		text += ", although the files have changed since"
	}
	b.a.Notef("%s; for a new job, change the script or its arguments", text)
}

// scriptDigest identifies the script and the arguments of a batch job.
func scriptDigest(spec *entropy.JobSpec) string {
	script := ""
	if i := slices.IndexFunc(spec.Inputs, func(in entropy.Input) bool { return in.Path == submit.ScriptName }); i >= 0 {
		script = spec.Inputs[i].SHA256
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%s %q", script, spec.Command)))
}
