package snapshot

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

const resumable = 8 << 20 // minimum size, in bytes, of a resumable upload

// Missing returns the blobs that the control plane lacks, each once.
func Missing(ctx context.Context, service entropy.Service, blobs []Blob) (missing []Blob, err error) {
	byHash := make(map[string]*Blob, len(blobs))
	var hashes []string
	for i := range blobs {
		if b := &blobs[i]; byHash[b.SHA256] == nil {
			byHash[b.SHA256], hashes = b, append(hashes, b.SHA256)
		}
	}
	for batch := range slices.Chunk(hashes, entropy.MaxBatch) {
		lacking, err := service.HasBlobs(ctx, batch)
		if err != nil {
			return nil, err
		}
		for _, sum := range lacking {
			if b := byHash[sum]; b != nil {
				missing = append(missing, *b)
			}
		}
	}
	return missing, nil
}

// Upload stores blobs on the control plane. The progress callback, which may be nil, is called from several goroutines
// with the number of files and bytes just sent. After an error, call [Missing] to find the remaining blobs.
func Upload(ctx context.Context, service entropy.Service, blobs []Blob, progress func(files, bytes int64)) error {
	if progress == nil {
		progress = func(int64, int64) {}
	}
	return tree.Parallel(ctx, len(blobs), tree.PacksAtOnce, func(ctx context.Context, i int) error {
		b := &blobs[i]
		err := b.with(func(content io.ReadSeeker) error {
			err := put(ctx, service, b, content, progress)
			if entropy.ErrorCode(err) == entropy.CodeInvalid {
				return changed(b.Local)
			}
			return err
		})
		if err == nil {
			progress(int64(b.Files), 0)
		}
		return err
	})
}

func put(ctx context.Context, service entropy.Service, b *Blob, content io.ReadSeeker, progress func(files, bytes int64)) error {
	body := &watched{Reader: content, ctx: ctx, progress: progress}
	if b.Size < resumable {
		return service.PutBlob(ctx, b.SHA256, b.Size, body)
	}
	at, err := service.ResumeBlob(ctx, b.SHA256, b.Size, b.Size, strings.NewReader(""))
	progress(0, at)
	if err != nil || at == b.Size {
		return err
	}
	if _, err := content.Seek(at, io.SeekStart); err != nil {
		return err
	}
	if at, err = service.ResumeBlob(ctx, b.SHA256, b.Size, at, body); err == nil && at < b.Size {
		return entropy.Errorf(entropy.CodeUnavailable, "the upload of %s was interrupted after %d bytes", b.Local, at)
	}
	return err
}

// watched is a reader that stops when its context ends, and reports progress.
type watched struct {
	io.Reader
	ctx      context.Context
	progress func(files, bytes int64) // may be nil
}

// Read implements [io.Reader].
func (w *watched) Read(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := w.Reader.Read(b)
	if w.progress != nil {
		w.progress(0, int64(n))
	}
	return n, err
}
