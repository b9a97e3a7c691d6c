// Package flush makes many small files durable with one flush of their file system.
package flush

import (
	"os"
	"sync"
)

// Batch is the recommended number of files per call of [Files]. They must all be open during the call.
const Batch = 500

const (
	few      = 16 // up to this many files are synced individually, rather than the whole file system
	flushers = 32 // number of concurrent fsync calls
)

// Files flushes files of one file system, and returns the error of each.
func Files(files []*os.File) []error {
	errs := make([]error, len(files))
	if len(files) > few && syncFileSystem(files[0]) == nil { // on error, sync each file: the error may concern an unrelated file
		for i, f := range files {
			errs[i] = writeError(f)
		}
		return errs
	}
	var wg sync.WaitGroup
	for first := range min(len(files), flushers) {
		wg.Go(func() {
			for i := first; i < len(files); i += flushers {
				errs[i] = files[i].Sync()
			}
		})
	}
	wg.Wait()
	return errs
}
