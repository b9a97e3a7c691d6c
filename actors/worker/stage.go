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
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

const (
	// artifactPiece is the size of one artifact upload request, in bytes, and so the most that a broken connection loses.
	artifactPiece = 4 << 20
	// maxStagers limits concurrent uploads of single-piece artifacts. The control plane syncs them together.
	maxStagers = 32
)

// errAltered means that an artifact changed after its digest was computed, so a process outside the job modified it.
var errAltered = errors.New("it was changed or removed after the attempt had ended")

// unreadable returns why a collected artifact cannot be read now: a storage fault, or else errAltered.
func unreadable(err error) error {
	if collect.StorageFault(err) {
		return err
	}
	return errAltered
}

// errAmended means that a result was replaced in the spool, and the old one must not be reported.
var errAmended = errors.New("the result was replaced")

// stageAll uploads a result's artifacts. An error is permanent; if the session ends first, it returns nil with the
// upload unfinished. Files that cannot be uploaded are removed from the result: it then returns errAmended, and
// Node.pump delivers the amended result. The exception is CodeDiskFull, if the result may wait.
func (s *session) stageAll(r *result) error {
	lost := s.hashArtifacts(&r.exit)
	switch {
	case len(lost) > 0:
	case !r.mayWait():
		lost, _ = s.stageHashed(r)
	default:
		if err := s.offerArtifacts(r); err != nil {
			return err
		}
		lost, _ = s.stageHashed(r)
		if err := r.takeRefusals(lost); err != nil {
			return err
		}
	}
	if len(lost) == 0 || s.ctx.Err() != nil {
		return nil
	}
	return s.leaveOut(r, lost)
}

// stageHashed uploads artifacts whose digests are known. If it finishes, it returns the errors by index. It stops
// at the first artifact that must wait for room.
func (s *session) stageHashed(r *result) (_ map[int]error, finished bool) {
	c := &r.exit.Completion
	wanted := make(map[string]bool, len(c.Artifacts)) // keyed by hash, so that identical files are uploaded once
	for _, a := range c.Artifacts {
		wanted[a.SHA256] = r.missing == nil
	}
	for _, sum := range r.missing {
		wanted[sum] = true
	}
	var work sync.WaitGroup
	var mu sync.Mutex
	lost, undecidable, waits := map[int]error{}, false, false
	stage := func(i int) {
		more, err := s.stage(&r.exit, i)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			lost[i] = err
		}
		undecidable = undecidable || err == nil && !more
		waits = waits || noRoom(err) && r.mayWait()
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
		stop := undecidable || waits || s.ctx.Err() != nil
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
	if undecidable || s.ctx.Err() != nil {
		return nil, false
	}
	return lost, true
}

// needsFiles reports whether a result depends on its files: without them, a success would be false, and requeuing a
// stopped job would be pointless.
func needsFiles(c *jobs.Completion) bool {
	return c.Outcome == jobs.OutcomeSucceeded || c.Reason == entropy.ReasonMember || c.Reason == entropy.ReasonPreempt
}

// leaveOut amends a result to omit the files that could not be uploaded. A success becomes a permanent failure if such
// a file was required or exceeded a quota, because a rerun would fail too. If a file changed or vanished and the host
// has rebooted, the job counts as interrupted instead: the exit record can reach the disk before the artifacts do.
func (s *session) leaveOut(r *result, lost map[int]error) error {
	x := r.exit
	x.Files = nil
	c := &x.Completion
	c.Artifacts = nil
	names := map[string][]string{} // artifact names by error message
	var tooLarge error             // the first quota or size limit error; later ones differ only in their numbers
	for i, a := range r.exit.Completion.Artifacts {
		why := lost[i]
		if why == nil {
			c.Artifacts, x.Files = append(c.Artifacts, a), append(x.Files, r.exit.Files[i])
			continue
		}
		if entropy.ErrorCode(why) == entropy.CodeTooLarge || noRoom(why) {
			tooLarge = cmp.Or(tooLarge, why)
			why = tooLarge
		}
		names[why.Error()] = append(names[why.Error()], a.Name)
		switch {
		case !needsFiles(c):
		case errors.Is(why, errAltered) && x.BootID != "" && x.BootID != s.n.conf.bootID:
			c.Outcome, c.Reason, c.Result, c.ExitCode = jobs.OutcomeStopped, entropy.ReasonContract, nil, nil
			c.Message = handler.Cut(fmt.Sprintf("its host rebooted before the artifact %s was on disk", a.Name))
		case r.exit.Files[i].Needed || errors.Is(why, tooLarge) || collect.StorageFault(why):
			c.Outcome, c.Reason, c.Result, c.Permanent = jobs.OutcomeFailed, entropy.ReasonArtifact, nil, !collect.StorageFault(why)
			c.Message = handler.Cut(fmt.Sprintf("artifact %s: %v", a.Name, why))
		}
	}
	c.Notes = slices.Clone(c.Notes)
	for why, names := range names {
		c.Notes = append(c.Notes, workspace.LeftOut(names, why))
		if over(&r.exit) {
			x.Unstored = workspace.LeftOut(names, why)
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), callTimeout)
	defer cancel()
	if err := r.ex.amend(ctx, x); err != nil {
		s.n.log.Error("cannot write a changed result to the spool", slog.Any("error", err))
		return errors.New(err.Error()) // without its code, because a full spool is not the control plane's refusal
	}
	return errAmended
}

// stage uploads one artifact. It reports whether to continue with the next artifact.
func (s *session) stage(x *spool.Exit, i int) (more bool, err error) {
	c, a := &x.Completion, x.Completion.Artifacts[i]
	f, err := s.openArtifact(x, i)
	if f == nil {
		return false, err
	}
	defer f.Close()
	return s.stageContent(jobs.ArtifactUpload{JobID: c.JobID, AssignmentID: c.AssignmentID, SHA256: a.SHA256, Size: a.Size}, a.Name, f)
}

// stageContent uploads content in pieces, resuming from the offset that the control plane reports. It returns neither
// done nor an error if the session has ended, or the control plane no longer takes the assignment's files.
func (s *session) stageContent(a jobs.ArtifactUpload, name string, f io.ReaderAt) (done bool, _ error) {
	wait, wrong := newBackoff(), 0
	for offset := int64(0); s.ctx.Err() == nil; {
		if _, err := f.ReadAt(make([]byte, 1), max(a.Size-1, 0)); err != nil && a.Size > 0 { // the file was truncated
			return false, unreadable(err)
		}
		n := s.n.pieces.of(min(artifactPiece, a.Size-offset))
		staged, err := s.stagePiece(a, offset, io.NewSectionReader(f, offset, n))
		if err != nil {
			if _, err := io.Copy(io.Discard, io.NewSectionReader(f, offset, n)); err != nil { // the error came from the disk, not the network
				return false, unreadable(err)
			}
		}
		switch code := entropy.ErrorCode(err); {
		case err == nil && staged >= a.Size:
			return true, nil
		case err == nil && staged > offset:
			offset, wait = staged, newBackoff()
			continue
		case err == nil: // the control plane has less than expected, so rewind
			offset = max(0, staged)
		case code == entropy.CodeInvalid:
			if wrong++; wrong > maxReuploads {
				return false, errAltered
			}
			offset = 0
		case code == entropy.CodeSuperseded || code == entropy.CodeNotFound || code == entropy.CodeForbidden:
			return false, nil // the completion will get the same verdict
		case code == entropy.CodeDiskFull:
			return false, err
		case s.n.shrinkPieces(n, err):
			continue
		case code == entropy.CodeTooLarge:
			s.n.logCallError("upload of artifact "+name, err)
			return false, err
		case s.ctx.Err() == nil:
			s.endIfStale(err)
			s.n.logCallError("an artifact could not be uploaded yet: "+name, err)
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
			return nil, unreadable(err)
		}
		s.n.log.Warn("cannot open an artifact yet; the result waits in the spool", slog.String("job_id", string(x.Completion.JobID)), slog.Any("error", err))
	}
	return nil, nil
}

// stagePiece uploads one piece. Like all transfers it has no deadline: the client ends one that makes no progress.
func (s *session) stagePiece(u jobs.ArtifactUpload, offset int64, piece io.Reader) (int64, error) {
	u.Offset = offset
	return s.n.conf.Service.StageArtifact(s.ctx, u, piece)
}
