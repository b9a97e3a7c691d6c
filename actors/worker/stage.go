package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

const (
	// artifactPiece is how much of an artifact one call carries, in bytes: what is
	// lost with a connection.
	artifactPiece = 4 << 20
	// maxStagers is how many artifacts of one piece may be on their way: the fabric
	// makes them durable together.
	maxStagers = 32
)

// errAltered is the end of an artifact that is not what it was when its digest was
// computed: a process that is not the job's writes to it.
var errAltered = errors.New("it was changed or removed after the attempt had ended")

// errAmended says that a result was replaced in the spool, and must not be reported any more.
var errAmended = errors.New("the result was replaced")

// stageAll stages the artifacts of a result. An error means that they will never
// be complete; the end of the session leaves it unfinished without one. A file that
// cannot be sent is taken out of the result, which then comes back through the pump: see errAmended.
func (s *session) stageAll(r *result) error {
	c := &r.exit.Completion
	wanted := make(map[string]bool, len(c.Artifacts)) // by hash: each is sent once
	for _, a := range c.Artifacts {
		wanted[a.SHA256] = r.missing == nil
	}
	for _, sum := range r.missing {
		wanted[sum] = true
	}
	var work sync.WaitGroup
	var mu sync.Mutex
	lost, undecidable := map[int]error{}, false
	stage := func(i int) {
		more, err := s.stage(&r.exit, i)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			lost[i] = err
		}
		undecidable = undecidable || err == nil && !more
	}
	var small, all []int
	for i, a := range c.Artifacts {
		switch {
		case !wanted[a.SHA256]:
			continue
		case a.Size <= smallArtifact:
			small = append(small, i)
		default:
			all = append(all, i)
		}
		wanted[a.SHA256] = false
	}
	for _, i := range append(s.stageMany(r, small), all...) {
		mu.Lock()
		stop := undecidable || s.ctx.Err() != nil
		mu.Unlock()
		if stop {
			break
		}
		if c.Artifacts[i].Size > artifactPiece {
			stage(i)
			continue
		}
		s.n.stagers <- struct{}{}
		work.Go(func() {
			defer func() { <-s.n.stagers }()
			stage(i)
		})
	}
	work.Wait()
	if len(lost) == 0 || undecidable || s.ctx.Err() != nil {
		return nil
	}
	return s.leaveOut(r, lost)
}

// needsFiles reports whether a job would be taken for successful, or would requeue itself in vain, without the files of a result.
func needsFiles(c *entropy.Completion) bool {
	return c.Outcome == entropy.OutcomeSucceeded || c.Reason == entropy.ReasonMember || c.Reason == entropy.ReasonPreempt
}

// leaveOut replaces the exit of a result by one without the files that are lost. A
// success that needs one of them, or has no room for one, has failed, and running again would not cure that.
// After a reboot it would: files are not flushed with the exit, so the job counts as interrupted.
func (s *session) leaveOut(r *result, lost map[int]error) error {
	x := r.exit
	x.Files = nil
	c := &x.Completion
	c.Artifacts = nil
	names := map[string][]string{} // by why
	var noRoom error               // the first refusal for a quota or size limit; the others differ in their numbers
	for i, a := range r.exit.Completion.Artifacts {
		why := lost[i]
		if why == nil {
			c.Artifacts, x.Files = append(c.Artifacts, a), append(x.Files, r.exit.Files[i])
			continue
		}
		if entropy.ErrorCode(why) == entropy.CodeTooLarge {
			noRoom = cmp.Or(noRoom, why)
			why = noRoom
		}
		names[why.Error()] = append(names[why.Error()], a.Name)
		switch {
		case !needsFiles(c):
		case errors.Is(why, errAltered) && x.BootID != "" && x.BootID != s.n.conf.bootID:
			c.Outcome, c.Reason, c.Result, c.ExitCode = entropy.OutcomeStopped, entropy.ReasonContract, nil, nil
			c.Message = handler.Cut(fmt.Sprintf("its host rebooted before the artifact %s was on disk", a.Name))
		case r.exit.Files[i].Needed || errors.Is(why, noRoom):
			c.Outcome, c.Reason, c.Result, c.Permanent = entropy.OutcomeFailed, entropy.ReasonArtifact, nil, true
			c.Message = handler.Cut(fmt.Sprintf("artifact %s: %v", a.Name, why))
		}
	}
	c.Notes = slices.Clone(c.Notes)
	for why, names := range names {
		c.Notes = append(c.Notes, workspace.LeftOut(names, why))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), callTimeout)
	defer cancel()
	if err := r.ex.amend(ctx, x); err != nil {
		s.n.log.Error("cannot write a changed result to the spool", slog.Any("error", err))
		return err
	}
	return errAmended
}

// stage uploads one artifact piece by piece, from wherever the fabric has got
// to. It reports whether it is worth going on with the next.
func (s *session) stage(x *spool.Exit, i int) (more bool, err error) {
	c, a := &x.Completion, x.Completion.Artifacts[i]
	f, err := s.openArtifact(x, i)
	if f == nil {
		return false, err
	}
	defer f.Close()
	wait, wrong := newBackoff(), 0
	for offset := int64(0); s.ctx.Err() == nil; {
		if fi, err := f.Stat(); err != nil || fi.Size() < a.Size {
			return false, errAltered
		}
		n := s.n.pieces.of(min(artifactPiece, a.Size-offset))
		staged, err := s.stagePiece(c, a, offset, io.NewSectionReader(f, offset, n))
		switch code := entropy.ErrorCode(err); {
		case err == nil && staged >= a.Size:
			return true, nil
		case err == nil && staged > offset:
			offset, wait = staged, newBackoff()
			continue
		case err == nil: // the fabric has less than was thought: go back to there
			offset = max(0, staged)
		case code == entropy.CodeInvalid:
			if wrong++; wrong > maxReuploads {
				return false, errAltered
			}
			offset = 0
		case code == entropy.CodeSuperseded || code == entropy.CodeNotFound || code == entropy.CodeForbidden:
			return false, nil // the completion will be told the same
		case s.n.shrinkPieces(n, err):
			continue
		case code == entropy.CodeTooLarge:
			s.n.trouble("upload of artifact "+a.Name, err)
			return false, err
		case s.ctx.Err() == nil:
			s.failed(err)
			s.n.trouble("an artifact could not be uploaded yet: "+a.Name, err)
		}
		wait.Wait(s.ctx)
	}
	return false, nil
}

// openArtifact opens an artifact, and waits while the worker is out of descriptors or memory.
// It returns neither a file nor an error when the session ends.
func (s *session) openArtifact(x *spool.Exit, i int) (*os.File, error) {
	for wait := newBackoff(); s.ctx.Err() == nil; wait.Wait(s.ctx) {
		f, err := x.Open(i, workspace.Open)
		if err == nil {
			return f, nil
		}
		if !system.Shortage(err) {
			return nil, errAltered
		}
		s.n.log.Warn("cannot open an artifact yet; the result waits in the spool", slog.String("job_id", string(x.Completion.JobID)), slog.Any("error", err))
	}
	return nil, nil
}

func (s *session) stagePiece(c *entropy.Completion, a entropy.Artifact, offset int64, piece io.Reader) (int64, error) {
	ctx, cancel := context.WithTimeout(s.ctx, 10*callTimeout) // a piece over the slowest of links
	defer cancel()
	return s.n.conf.Service.StageArtifact(ctx, entropy.ArtifactUpload{JobID: c.JobID, AssignmentID: c.AssignmentID,
		SHA256: a.SHA256, Size: a.Size, Offset: offset}, piece)
}
