package changes

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// The files of an attempt that died with its machine may be half written. A fetch therefore puts them into a folder of
// their own, and no job starts from them.

// ScanWritten lists the regular files in dir that were written at or after a time, and that the function accepts.
func ScanWritten(dir string, since time.Time, accept func(name string, info fs.FileInfo) (bool, error)) List {
	l := Scan(dir, &Start{accept: func(name string, info fs.FileInfo) (bool, error) {
		if !collect.WrittenSince(info, since.Add(-time.Nanosecond)) {
			return false, nil
		}
		return accept(name, info)
	}})
	l.Entries = slices.DeleteFunc(l.Entries, func(e tree.Entry) bool { return e.Kind != tree.File })
	return l
}

// addLost lists the recovered files of a job's attempts.
func (l *listing) addLost(ctx context.Context, j *entropy.Job) error {
	for i := 0; i < len(j.Attempts) && j.FilesDeletedAt == nil; i++ {
		t := &j.Attempts[i]
		for _, line := range shipped.LostCopies(j, t) {
			if t.Number == j.Attempt {
				l.lack(undeliveredError{entropy.Errorf(entropy.CodeConflict, "job %s: %s", shipped.Name(j), line)})
			} else {
				l.Notef("warning: job %s: %s", shipped.Name(j), line)
			}
		}
		for _, d := range t.Deliveries {
			if !d.Recovered {
				continue
			}
			s, err := l.readDelivery(ctx, j, t, &d)
			if err != nil {
				return err
			}
			node := ""
			if len(t.Members) > 0 {
				node = fmt.Sprintf("node-%d/", t.Member(d.AssignmentID))
			}
			l.lost = append(l.lost, moveToAttempt(&s, j, t, node)...)
			l.addState(j, t, &s)
		}
	}
	return nil
}

// moveToAttempt moves a state's files to a subdirectory of their attempt's folder, and drops its other changes. It returns
// that directory, unless there are no files.
func moveToAttempt(s *shipped.State, j *entropy.Job, t *entropy.Attempt, below string) []string {
	s.Entries = slices.DeleteFunc(s.Entries, func(e shipped.Entry) bool { return e.Kind != tree.File || !allowed(&e) })
	folder := fmt.Sprintf("job-%s.attempt-%d.files/%s", shipped.Name(j), t.Number, below)
	for k := range s.Entries {
		s.Entries[k].Path = folder + s.Entries[k].Path
	}
	if len(s.Entries) == 0 {
		return nil
	}
	return []string{folder}
}
