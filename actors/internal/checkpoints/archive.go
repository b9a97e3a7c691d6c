package checkpoints

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// ArchiveCheckpoint implements entropy.Service.
func (s *Service) ArchiveCheckpoint(ctx context.Context, id entropy.JobID, manifest string) (io.ReadCloser, error) {
	j, err := s.cfg.Jobs.Find(ctx, id)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(j.Checkpoints, func(c jobs.Checkpoint) bool { return c.Manifest.SHA256 == manifest })
	if i < 0 || s.cfg.Store == nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "job %s does not have this checkpoint", id).
			WithHint("list its checkpoints with: entropy checkpoints ls %s", id)
	}
	c := j.Checkpoints[i]
	m, missing, err := readManifest(s.cfg.Store, &jobs.CheckpointCommit{JobID: id, Manifest: c.Manifest})
	if err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		return nil, entropy.Errorf(entropy.CodeNotFound, "the files of this checkpoint of job %s are no longer stored", id).
			WithHint("a retention rule may have removed them; an older backup may have them")
	}
	r, w := io.Pipe()
	go func() {
		packs := &packReader{store: s.cfg.Store, job: id, packs: m.Packs}
		defer packs.close()
		w.CloseWithError(writeCheckpoint(w, m, packs, c.At))
	}()
	return r, nil
}

// writeCheckpoint writes the directories and files of a manifest as a tar archive.
func writeCheckpoint(w io.Writer, m *jobs.CheckpointManifest, packs *packReader, at time.Time) error {
	buffered := bufio.NewWriterSize(w, 256<<10)
	archive := tar.NewWriter(buffered)
	for _, d := range m.Dirs {
		if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: d.Path + "/", Mode: int64(d.Mode), ModTime: at}); err != nil {
			return err
		}
	}
	for _, f := range m.Files {
		if err := archive.WriteHeader(&tar.Header{Name: f.Path, Mode: int64(f.Mode), Size: f.Size, ModTime: at}); err != nil {
			return err
		}
		for i := range f.Chunks.Len() {
			chunk, err := packs.read(f.Chunks.At(i))
			if err != nil {
				return fmt.Errorf("read %s from a checkpoint of job %s: %w", f.Path, packs.job, err)
			}
			if _, err := archive.Write(chunk); err != nil {
				return err
			}
		}
	}
	if err := archive.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

// packReader reads the contents of a checkpoint's files. Each file is split into chunks, and many chunks are stored
// together in one larger file, called a pack. The reader keeps the most recently used pack open, so that consecutive
// chunks from the same pack need not reopen it.
type packReader struct {
	store Store
	job   entropy.JobID
	packs []jobs.CheckpointPart

	index  uint32
	file   io.Closer // nil if no pack is open
	pack   io.ReaderAt
	buffer []byte
}

// read returns the bytes of chunk c after verifying their SHA-256. They are valid until the next call.
func (r *packReader) read(c jobs.Chunk) ([]byte, error) {
	if r.file == nil || r.index != c.Pack {
		if err := r.open(c.Pack); err != nil {
			return nil, err
		}
	}
	r.buffer = slices.Grow(r.buffer[:0], int(c.Size))[:c.Size]
	if n, err := r.pack.ReadAt(r.buffer, int64(c.Offset)); n < len(r.buffer) {
		return nil, err
	}
	if sha256.Sum256(r.buffer) != c.SHA256 {
		return nil, fmt.Errorf("part %s is damaged", r.packs[c.Pack].SHA256)
	}
	return r.buffer, nil
}

func (r *packReader) open(index uint32) error {
	r.close()
	file, _, err := r.store.OpenCheckpoint(r.job, r.packs[index].SHA256)
	if err != nil {
		return err
	}
	pack, ok := file.(io.ReaderAt)
	if !ok {
		all, err := io.ReadAll(file)
		if err != nil {
			file.Close()
			return err
		}
		pack = bytes.NewReader(all)
	}
	r.index, r.file, r.pack = index, file, pack
	return nil
}

func (r *packReader) close() {
	if r.file != nil {
		r.file.Close()
		r.file = nil
	}
}
