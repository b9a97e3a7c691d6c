package changes

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/flush"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// download is a blob and the changes that are needed from it. Links and empty files have the zero blob.
type download struct {
	job     entropy.JobID
	blob    tree.Blob
	changes []*change // by offset
	size    int64     // how much of the blob they need
}

// group combines consecutive changes that one pass over a blob can provide.
func group(changes []*change) (all []download) {
	var end int64
	for _, c := range changes {
		part := cmp.Or(c.Source, new(shipped.Source))
		if n := len(all); n == 0 || all[n-1].blob != c.Blob() || part.Offset < end {
			all = append(all, download{job: c.from.ID, blob: c.Blob()})
		}
		d := &all[len(all)-1]
		end = part.Offset + part.Size
		d.changes, d.size = append(d.changes, c), end
	}
	return all
}

// remote reads the changes that the control plane stores.
type remote struct {
	service  entropy.Service
	progress func(files, bytes int64)
}

func newRemote(service entropy.Service) *remote { return &remote{service, func(_, _ int64) {}} }

// blobReader reads a blob from the control plane.
type blobReader struct {
	from     io.Reader
	offset   int64
	progress func(files, bytes int64)
}

func (r *blobReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	r.offset += int64(n)
	if r.progress(0, int64(n)); err != nil && err != io.EOF {
		err = interrupted(err)
	}
	return n, err
}

func interrupted(err error) error {
	return entropy.Errorf(entropy.CodeUnavailable, "the download was interrupted: %v", err).WithHint("fetch the job again")
}

func (s *remote) readBlob(ctx context.Context, id entropy.JobID, sum string, read func(*blobReader) error) error {
	if sum == "" {
		return read(new(blobReader))
	}
	body, err := s.service.ArchiveArtifacts(ctx, entropy.ArtifactQuery{JobID: id, Changes: true, Names: []string{sum}})
	if err != nil {
		return err
	}
	defer body.Close()
	archive := tar.NewReader(body)
	if _, err := archive.Next(); err != nil {
		return interrupted(err)
	}
	return read(&blobReader{from: archive, progress: s.progress})
}

func (s *remote) manifest(ctx context.Context, id entropy.JobID, sum string) (m *tree.Manifest, err error) {
	err = s.readBlob(ctx, id, sum, func(r *blobReader) (err error) { m, err = tree.Read(r, sum); return err })
	return m, err
}

func (f *fetcher) downloadAll(ctx context.Context) error {
	files, size := 0, int64(0)
	for _, d := range f.downloads {
		files, size = files+len(d.changes), size+d.size
	}
	if f.Begin != nil {
		f.progress = f.Begin(files, size)
	}
	for _, d := range f.downloads {
		err := f.readBlob(ctx, d.job, d.blob.SHA256, func(r *blobReader) error {
			for batch := range slices.Chunk(d.changes, flush.Batch) {
				if err := f.writeBatch(ctx, batch, r); err != nil {
					return err
				}
			}
			return nil
		})
		if code := entropy.ErrorCode(err); code == entropy.CodeNotFound || code == entropy.CodeInvalid {
			f.lack(err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// writeBatch writes changes under temporary names, flushes them together, and moves them into place.
func (f *fetcher) writeBatch(ctx context.Context, batch []*change, r *blobReader) (err error) {
	var names []string
	var files []*os.File
	buf := make([]byte, 256<<10)
	for i := 0; i < len(batch) && err == nil; i++ {
		c := batch[i]
		if names = append(names, f.dir.temporary(c.Path)); c.Kind == tree.Link {
			err = f.dir.root.Symlink(filepath.FromSlash(c.Target), names[i])
			continue
		}
		var file *os.File
		if file, err = f.dir.root.OpenFile(names[i], os.O_WRONLY|os.O_CREATE|os.O_EXCL, os.FileMode(c.Source.Mode).Perm()); err == nil {
			files, err = append(files, file), r.copyFile(file, c.Source, buf)
			_ = f.dir.root.Chtimes(names[i], time.Time{}, c.dated) // some file systems do not allow setting times
		}
	}
	for i, flushErr := range flush.Files(files) {
		err = cmp.Or(err, flushErr, files[i].Close())
	}
	for i, name := range names {
		if err != nil {
			_ = f.dir.root.Remove(name)
		} else if err = f.dir.place(ctx, batch[i], name); err == nil {
			f.progress(1, 0)
		}
	}
	return err
}

// copyFile skips to a file's content, copies it and verifies it.
func (r *blobReader) copyFile(to io.Writer, e *shipped.Source, buf []byte) error {
	if e.Size == 0 {
		return nil
	}
	if _, err := io.CopyN(io.Discard, r, e.Offset-r.offset); err != nil {
		return err
	}
	h := sha256.New()
	if _, err := io.CopyBuffer(io.MultiWriter(to, h), io.LimitReader(r, e.Size), buf); err != nil {
		return err
	}
	if hex.EncodeToString(h.Sum(nil)) != e.SHA256 {
		return entropy.Errorf(entropy.CodeInvalid, "the stored content of %q is corrupt", e.Name).
			WithHint("restore it on the control plane's host with entropy backup --repair")
	}
	return nil
}
