package changes

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"path/filepath"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/download"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// remote reads the lists of files that the control plane stores.
type remote struct {
	service  entropy.Service
	patience *retry.Patience
	loaded   sync.Map // content by hash; see inOrder
}

// newRemote returns a remote. With a nil patience, it does not retry.
func newRemote(service entropy.Service, patience *retry.Patience) *remote {
	if patience == nil {
		patience = new(retry.Patience)
	}
	return &remote{service: service, patience: patience}
}

func (s *remote) downloader() *download.Client {
	return &download.Client{Service: s.service, Patience: s.patience}
}

// reader returns a function that reads lists of files, and keeps them in memory.
func (s *remote) reader(ctx context.Context) shipped.Reader {
	return func(file *shipped.Source) (_ io.ReadCloser, err error) {
		known, _ := s.loaded.Load(file.SHA256)
		text, ok := known.([]byte)
		if !ok {
			if text, err = s.downloader().Read(ctx, download.Source{Job: file.Job, Attempt: file.Attempt, Changes: file.InTree()}, file.Name); err != nil {
				return nil, err
			}
			s.loaded.Store(file.SHA256, text)
		}
		return io.NopCloser(bytes.NewReader(text)), nil
	}
}

// listsAtOnce is the number of jobs whose lists are read concurrently. Those requests are small, and cost only round trips.
// A client keeps this many connections open.
const listsAtOnce = 64

// inOrder calls use for each job. Before that, it calls load for several jobs at once, so that use finds their lists in
// memory. An error of load is left for use to meet again.
func (s *remote) inOrder(ctx context.Context, jobs []*entropy.Job, load func(context.Context, *entropy.Job), use func(i int) error) error {
	for i := range jobs {
		if next := jobs[i:min(len(jobs), i+listsAtOnce)]; i%listsAtOnce == 0 && len(next) > 1 {
			s.loaded.Clear()
			_ = tree.Parallel(ctx, len(next), len(next), func(ctx context.Context, k int) error { load(ctx, next[k]); return nil })
		}
		if err := use(i); err != nil {
			return err
		}
	}
	return nil
}

// fileOf says where the content of a change is.
func fileOf(c *change, dir string) download.File {
	f := download.File{Name: c.Path, Dir: dir, Modified: c.dated}
	switch from := c.Source; {
	case c.Kind == tree.Link:
		f.Target = c.Target
	case from.InTree():
		f.Artifact, f.From = from.Artifact, download.Source{Job: from.Job, Changes: true}
		f.Blob, f.Offset = download.Blob{Name: c.Blob().SHA256, Size: c.Blob().Size}, from.Offset
	default:
		f.Artifact, f.From = from.Artifact, download.Source{Job: from.Job, Attempt: from.Attempt}
		f.Blob = download.Blob{Name: from.Name, Size: from.Size, Index: from.Index}
	}
	return f
}

// downloadAll downloads changes. A large file with several names travels once.
func (f *fetcher) downloadAll(ctx context.Context, needed []*change) error {
	var first, repeated []*change
	listed := map[string]bool{}
	for _, c := range needed {
		if c.Kind == tree.File && c.Source.Size >= download.LargeFile && listed[c.SHA256] {
			repeated = append(repeated, c)
		} else {
			listed[c.SHA256], first = true, append(first, c)
		}
	}
	err := f.download(ctx, first)
	snapshot.RememberPacks(snapshot.DefaultCacheDir(), packsOf(needed, f.dir.root.Name()))
	if retry.Transient(err) || ctx.Err() != nil || len(repeated) == 0 {
		return err
	}
	return f.either(f.download(ctx, repeated), err)
}

// either returns the first error that is not nil. If there are two, it prints the second.
func (f *fetcher) either(first, second error) error {
	if first != nil && second != nil && first.Error() != second.Error() {
		f.Notef("warning: %v", second)
	}
	return cmp.Or(first, second)
}

// packsOf returns the packs that are worth reusing and consist of the given changes to dir, for [snapshot.RememberPacks].
// An artifact is a pack of one file.
func packsOf(changes []*change, dir string) (packs [][]string) {
	var blobs []tree.Blob
	files := map[tree.Blob]map[int64]*change{} // by offset
	for _, c := range changes {
		if b := c.Blob(); b.Size >= tree.MinReused && c.Source.Size < tree.LargeFile {
			if files[b] == nil {
				blobs, files[b] = append(blobs, b), map[int64]*change{}
			}
			files[b][c.Source.Offset] = c
		}
	}
	for _, b := range blobs {
		var keys []string
		var size int64
		for c := files[b][0]; c != nil; c = files[b][size] {
			keys, size = append(keys, snapshot.PackKey(filepath.Join(dir, c.Path), c.SHA256)), size+c.Source.Size
		}
		if size == b.Size {
			packs = append(packs, keys)
		}
	}
	return packs
}

func (f *fetcher) download(ctx context.Context, changes []*change) error {
	files, size := make([]download.File, len(changes)), int64(0)
	for i, c := range changes {
		files[i] = fileOf(c, f.dir.temporaryDir(c))
		files[i].Copy = f.dir.placed[c.SHA256]
		size += files[i].Size
	}
	d := f.downloader()
	if d.Warn = func(err error) { f.Notef("warning: %v", err) }; f.Begin != nil && len(files) > 0 {
		d.Progress = f.Begin(len(files), size)
	}
	return d.Files(ctx, f.dir.root, files, func(i int, draft *download.Draft) error { return f.dir.place(ctx, changes[i], draft) })
}
