// Package joblog ensures that a job's output survives a power cut whenever its exit record does.
package joblog

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
)

// maxSpooled is the size limit, in bytes, of an output stream that is copied into the exit record.
const maxSpooled = 4 << 10

// Seal ensures that a successful job's output survives a power cut. Call it before the exit is spooled.
// If maySpool is true, it copies short streams into the exit record, which costs no extra flush. It syncs the log
// files of other streams. limit is the size limit of the logs.
func Seal(x *spool.Exit, dir workspace.Dir, limit int64, maySpool bool) {
	if x.Completion.Outcome != jobs.OutcomeSucceeded || x.Stdout+x.Stderr == 0 {
		return
	}
	var short jobs.Attachment
	if x.Output != nil {
		short = *x.Output
	}
	seal := func(stream string, size int64, spooled []byte) []byte {
		if int64(len(spooled)) == size {
			return spooled
		}
		log := longlog.Log{Name: dir.Log(stream), Limit: limit}
		if maySpool && size <= maxSpooled {
			whole := make([]byte, size)
			if n, from, err := log.ReadAt(whole, 0); err == nil && from == 0 && n == len(whole) {
				return whole
			}
		}
		_ = flush(log) // if output is lost, the upload adds a note to the result
		return nil
	}
	short.Stdout, short.Stderr = seal(workspace.Stdout, x.Stdout, short.Stdout), seal(workspace.Stderr, x.Stderr, short.Stderr)
	if len(short.Stdout)+len(short.Stderr) > 0 {
		x.Output = &short
	}
}

// flush syncs a log, its workspace directory and that directory's parent.
func flush(log longlog.Log) error {
	f, err := os.Open(log.Name)
	if err != nil {
		return err
	}
	defer f.Close()
	dir := filepath.Dir(log.Name)
	return errors.Join(f.Sync(), log.Sync((*os.File).Sync), atomicfile.SyncDir(dir), atomicfile.SyncDir(filepath.Dir(dir)))
}
