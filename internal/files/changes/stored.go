package changes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/download"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Stored is what the control plane has of one job's files.
type Stored struct {
	Files   []StoredFile // in no particular order
	Hidden  bool         // the job has changes, which the caller may not fetch
	Missing []string     // why other files are not listed
}

// StoredFile is a file or a link. Its name is its path after a fetch into an empty directory.
type StoredFile struct {
	download.File
	Inherited bool // an earlier job wrote it
}

// ListStored returns the changes, artifacts and recovered files that the caller may fetch from a job that is not an array.
// Unlike [Fetch], it waits for nothing and reads no other job.
func ListStored(ctx context.Context, service entropy.Service, j *entropy.Job) (s Stored, _ error) {
	if j.FilesDeletedAt != nil {
		return Stored{Missing: []string{"its files were deleted at " + j.FilesDeletedAt.Format(time.RFC3339)}}, nil
	}
	l := newListing(service, Observer{Notef: func(string, ...any) {}})
	l.asked[shipped.Name(j)] = true
	err := l.addAttempts(ctx, j, false)
	if s.Hidden = entropy.ErrorCode(err) == entropy.CodeForbidden; err != nil && !s.Hidden {
		return s, err
	}
	for _, err := range l.lacks {
		s.Missing = append(s.Missing, whyMissing(j, err))
	}
	if dirid.ModeOf(&j.Spec).MayBeInCopy() && j.State.Terminal() && shipped.RanInPlace(j) {
		s.Missing = append(s.Missing, fmt.Sprintf("it ran in %s itself, so the files that it wrote are there", dirid.Placement(&j.Spec).Dir.Path))
	}
	if artifactsPruned(ctx, service, j) {
		s.Missing = append(s.Missing, "its artifacts were pruned under the retention rules")
	} else {
		l.addArtifacts(j, "")
	}
	all, _ := l.changes()
	s.Files, s.Missing = l.storedFiles(all), slices.Compact(s.Missing)
	return s, nil
}

// Names returns the files that [Fetch] would write into an empty directory. If some are unavailable, it also returns an error.
func Names(ctx context.Context, service entropy.Service, j *entropy.Job, o Observer) ([]StoredFile, error) {
	l := newListing(service, o)
	if err := l.add(ctx, j, true); err != nil {
		return nil, err
	}
	all, _, err := l.selected()
	return l.storedFiles(all), cmp.Or(l.missing, err)
}

// whyMissing words an error of the listing for a reader who is looking at the job.
func whyMissing(j *entropy.Job, err error) string {
	if errors.As(err, new(undeliveredError)) || entropy.ErrorCode(err) != entropy.CodeNotFound {
		return strings.TrimPrefix(entropy.AsError(err).Message, reasons.AboutJob(shipped.Name(j)).String())
	}
	return "its changes were pruned, or are missing on the control plane"
}

// artifactsPruned reports whether retention has removed a job's artifacts. It asks for the end of the largest, which is the
// least likely to be kept for another job.
func artifactsPruned(ctx context.Context, service entropy.Service, j *entropy.Job) bool {
	q := entropy.ArtifactQuery{JobID: j.ID, Attempt: ArtifactAttempt(j)}
	files, _ := q.Select(j) // the attempt exists
	if len(files) == 0 {
		return false
	}
	largest := slices.MaxFunc(files, func(a, b entropy.Artifact) int { return cmp.Compare(a.Size, b.Size) })
	q.Names, q.Offset = []string{largest.Name}, largest.Size
	archive, err := service.ArchiveArtifacts(ctx, q)
	if err == nil {
		archive.Close()
	}
	return entropy.ErrorCode(err) == entropy.CodeNotFound
}

// storedFiles gives each change its path. A second version of a path goes to the job's folder, as in a fetch.
func (l *listing) storedFiles(all []*change) []StoredFile {
	files, versions := make([]StoredFile, 0, len(all)), make(map[string]string, len(all))
	for _, c := range all {
		if c.Kind != tree.File && c.Kind != tree.Link {
			continue
		}
		f, version := StoredFile{File: fileOf(c, ""), Inherited: !l.asked[c.Job()]}, versionOf(&c.Entry)
		if f.Name = c.Path; versions[f.Name] != "" && versions[f.Name] != version {
			f.Name = c.SetAside().Path
		}
		if versions[f.Name] == "" {
			files, versions[f.Name] = append(files, f), version
		}
	}
	return files
}
