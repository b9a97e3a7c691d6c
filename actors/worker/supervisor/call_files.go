package supervisor

import (
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
)

// takeFiles gives a call the files of its interpreter, which has exited without a reply, as if the call had been an ordinary
// job. Those are the artifacts and, with jobs.Pool.OwnFiles, the changes to the working directory.
func (w *warmCall) takeFiles(x *spool.Exit, i *interpreter) error {
	from, to := i.place.dir, w.place.dir
	s := results{e: w.e, item: &i.item, place: &i.place, directory: &i.directory, stop: &i.stopState}
	own := spool.Exit{Completion: x.Completion}
	own.Completion.AssignmentID = i.item.Assignment.AssignmentID // it names the temporary home
	if err := s.collect(&own); err != nil {
		return workerFault(err)
	}
	if w.item.Assignment.Spec.Pool.OwnFiles {
		s.listUndeclared(&own, i.prepared)
	}
	i.place.unmountLayers(&own)
	own.Completion.AssignmentID = x.Completion.AssignmentID
	if x.Completion, x.Changes = own.Completion, own.Changes; !own.Changes && len(own.Files) == 0 {
		return nil
	}
	if err := w.shortage.retry(to.Make); err != nil {
		return workerFault(err)
	}
	if own.Changes {
		if err := undeclared.Move(from, to); err != nil { // the upload then reports that the list is missing
			w.e.log.Warn("cannot keep the changes of a pool's call", slog.Any("error", err), slog.String("job_id", string(x.Completion.JobID)))
		}
	}
	if len(own.Files) == 0 {
		return nil
	}
	root, err := filepath.EvalSymlinks(to.Artifacts())
	if err == nil {
		err = os.NewSyscallError("rename", syscall.Rename(from.Artifacts(), to.Artifacts())) // os.Rename does not replace a directory
	}
	if err != nil {
		x.Completion.Artifacts = nil
		return workerFault(err)
	}
	for k := range own.Files {
		own.Files[k].Root = root
	}
	x.Files = own.Files
	return nil
}
