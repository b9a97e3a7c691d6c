// Package browse shows the files of a job by directory, and opens them by path. They are the files that a fetch would get.
package browse

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/download"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// A long list of changes takes a while to decode, and one page of the console needs it for each of its images.
const (
	longList  = 1000 // files
	keptLists = 4
	keptFor   = time.Minute
)

// Browser reads the files of jobs with the rights of the caller in each context. It is safe for concurrent use.
type Browser struct {
	Service entropy.Service

	mu   sync.Mutex // is held while a long list is decoded, which also limits the memory for that
	kept []*keptList
}

// keptList is a long list as one caller sees it.
type keptList struct {
	key    listKey
	stored changes.Stored
}

type listKey struct {
	who     core.Principal
	job     entropy.JobID
	created int64 // another job may take the ID of a pruned one
	version uint64
}

// List returns a page of a job's files. A list of images has none that may be another member's.
func (b *Browser) List(ctx context.Context, j *entropy.Job, q Query) (FileList, error) {
	s, err := b.stored(ctx, j)
	shared := sharesArtifacts(j) && !b.namesOwnFiles(ctx, j)
	if shared && q.Images {
		s.Files = nil
	}
	list := page(s.Files, q)
	list.Shared = shared
	list.Hidden, list.Missing, list.Pending = s.Hidden, s.Missing, len(changes.Senders(j)) > 0
	return list, err
}

// sharesArtifacts reports whether j is a member of an array whose artifact patterns may have matched the files of other
// members, because they ran in one directory. Neither a file's name nor its time proves who wrote it.
func sharesArtifacts(j *entropy.Job) bool {
	s := &j.Spec
	if mode := dirid.ModeOf(s); !mode.MayBeInPlace() && mode != dirid.Named || len(s.Artifacts) == 0 || j.OriginalArray() == "" {
		return false
	}
	for _, d := range j.Deliveries() {
		if d.Changes != nil { // its worker did not share the directory after all
			return false
		}
	}
	return true
}

// namesOwnFiles reports whether each artifact pattern of j's array names a different file for each member: it has no
// wildcard, and has the placeholder of the index or those of all parameters.
func (b *Browser) namesOwnFiles(ctx context.Context, j *entropy.Job) bool {
	array, err := b.Service.Job(ctx, j.OriginalArray())
	params := j.Spec.ParamNames()
	return err == nil && len(array.Spec.Artifacts) == len(j.Spec.Artifacts) && !slices.ContainsFunc(array.Spec.Artifacts, func(pattern string) bool {
		lacks := func(param string) bool { return !strings.Contains(pattern, "{"+param+"}") }
		return strings.ContainsAny(pattern, "*?[") || lacks("") && (len(params) == 0 || slices.ContainsFunc(params, lacks))
	})
}

// Open returns the content of the file at a path. The caller must close it.
func (b *Browser) Open(ctx context.Context, j *entropy.Job, path string) (io.ReadCloser, entropy.Artifact, error) {
	s, err := b.stored(ctx, j)
	if err != nil {
		return nil, entropy.Artifact{}, err
	}
	i := slices.IndexFunc(s.Files, func(f changes.StoredFile) bool { return f.Name == path && f.Target == "" })
	if i < 0 {
		return nil, entropy.Artifact{}, notFound(j, path, s)
	}
	f := s.Files[i].File
	content, err := (&download.Client{Service: b.Service, Patience: new(retry.Patience)}).Open(ctx, &f)
	return content, f.Artifact, err
}

// notFound is the same for a file that is hidden as for one that does not exist.
func notFound(j *entropy.Job, path string, s changes.Stored) error {
	reasons := slices.Clone(s.Missing)
	if s.Hidden {
		reasons = append(reasons, "only its owner and admins may fetch its changes, unless it is shared")
	}
	return entropy.Errorf(entropy.CodeNotFound, "job %s has no file %q", j.ID, path).WithHint("%s", strings.Join(reasons, "; "))
}

// stored returns a job's files in the order of their names. Its caller must not change them.
func (b *Browser) stored(ctx context.Context, j *entropy.Job) (changes.Stored, error) {
	if !isLong(j) {
		return b.read(ctx, j)
	}
	key := listKey{core.PrincipalFrom(ctx), j.ID, j.CreatedAt.UnixNano(), j.Version}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.IndexFunc(b.kept, func(k *keptList) bool { return k.key == key }); i >= 0 {
		return b.kept[i].stored, nil
	}
	s, err := b.read(ctx, j)
	if err == nil {
		b.kept = append(slices.Delete(b.kept, 0, max(0, len(b.kept)+1-keptLists)), &keptList{key, s})
		time.AfterFunc(keptFor, func() { b.forget(key) })
	}
	return s, err
}

func (b *Browser) forget(key listKey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.kept = slices.DeleteFunc(b.kept, func(k *keptList) bool { return k.key == key })
}

func (b *Browser) read(ctx context.Context, j *entropy.Job) (changes.Stored, error) {
	s, err := changes.ListStored(ctx, b.Service, j)
	slices.SortFunc(s.Files, func(x, y changes.StoredFile) int { return compareNames(x.Name, y.Name) })
	return s, err
}

func isLong(j *entropy.Job) bool {
	n := len(j.AllArtifacts())
	for _, d := range j.Deliveries() {
		if d.Changes != nil {
			n += d.Changes.Files
		}
	}
	return n >= longList
}
