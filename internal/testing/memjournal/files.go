package memjournal

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Files is an in-memory actors.Store and actors.CheckpointStore. Those interfaces document its methods.
type Files struct {
	mu     sync.Mutex
	blobs  contents
	staged map[entropy.AssignmentID]contents
	parts  map[entropy.JobID]contents // checkpoint parts
	logs   map[logKey][]byte

	uploads map[string]contents // incomplete uploads, by tenant
	owned   map[[2]string]bool  // by tenant and SHA-256
}

// contents holds files by their SHA-256.
type contents map[string][]byte

type logKey struct {
	assignment entropy.AssignmentID
	stream     string
}

// NewFiles returns an empty store.
func NewFiles() *Files {
	return &Files{blobs: contents{}, staged: map[entropy.AssignmentID]contents{},
		parts: map[entropy.JobID]contents{}, logs: map[logKey][]byte{}, uploads: map[string]contents{}, owned: map[[2]string]bool{}}
}

// contentsOf returns all[key], first creating an empty entry if there is none.
func contentsOf[K comparable](all map[K]contents, key K) contents {
	if all[key] == nil {
		all[key] = contents{}
	}
	return all[key]
}

func (c contents) put(sum string, size int64, b []byte) error {
	if err := verify(sum, size, b); err != nil {
		return err
	}
	c[sum] = b
	return nil
}

func (c contents) open(sum string) (io.ReadSeekCloser, int64, error) {
	b, ok := c[sum]
	if !ok {
		return nil, 0, entropy.Errorf(entropy.CodeNotFound, "content %s not found", sum)
	}
	return file{bytes.NewReader(b)}, int64(len(b)), nil
}

type file struct{ *bytes.Reader }

// Close does nothing.
func (file) Close() error { return nil }

func verify(sum string, size int64, b []byte) error {
	if got := sha256.Sum256(b); int64(len(b)) != size || hex.EncodeToString(got[:]) != sum {
		return entropy.Errorf(entropy.CodeInvalid, "the content does not match the SHA-256 %s", sum).
			WithHint("hash the file again and repeat the upload")
	}
	return nil
}

// extend appends the part of a piece that lies beyond the end of stored, unless that leaves a gap.
func extend(stored []byte, offset int64, piece []byte) []byte {
	if skip := int64(len(stored)) - offset; 0 <= skip && skip < int64(len(piece)) {
		return append(stored, piece[skip:]...)
	}
	return stored
}

// receive reads r to its end, and then calls store with the lock held.
func (f *Files) receive(r io.Reader, store func([]byte) error) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return store(b)
}

// Put stores a blob.
func (f *Files) Put(_ context.Context, sum string, size int64, r io.Reader) error {
	return f.receive(r, func(b []byte) error { return f.blobs.put(sum, size, b) })
}

// Resume continues a tenant's upload of a blob, and returns how many bytes have arrived.
func (f *Files) Resume(_ context.Context, tenant, sum string, size, offset int64, r io.Reader) (n int64, err error) {
	err = f.receive(r, func(piece []byte) error {
		begun := contentsOf(f.uploads, tenant)
		b := extend(begun[sum], offset, piece)
		if n = int64(len(b)); n < size {
			begun[sum] = b
			return nil
		}
		delete(begun, sum)
		return f.blobs.put(sum, size, b)
	})
	return n, err
}

// NoteOwner records that a tenant has some content.
func (f *Files) NoteOwner(tenant string, hashes ...string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, sum := range hashes {
		f.owned[[2]string{tenant, sum}] = true
	}
	return nil
}

// Owns reports whether a tenant has some content.
func (f *Files) Owns(tenant, sum string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.owned[[2]string{tenant, sum}]
}

// Missing returns the hashes that are not stored.
func (f *Files) Missing(hashes []string) (missing []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, sum := range hashes {
		if _, ok := f.blobs[sum]; !ok {
			missing = append(missing, sum)
		}
	}
	return missing
}

// Open opens a blob.
func (f *Files) Open(sum string) (io.ReadSeekCloser, int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.blobs.open(sum)
}

// Stage continues the upload of an artifact, and returns how many bytes have arrived.
func (f *Files) Stage(_ context.Context, a entropy.AssignmentID, sum string, size, offset int64, r io.Reader) (n int64, err error) {
	err = f.receive(r, func(piece []byte) error {
		staged := contentsOf(f.staged, a)
		b := extend(staged[sum], offset, piece)
		if n = int64(len(b)); n < size {
			staged[sum] = b
			return nil
		}
		delete(staged, sum) // after a mismatch the upload starts again
		return staged.put(sum, size, b)
	})
	return n, err
}

// StageMany stages whole artifacts, and returns the hashes that do not match their content.
func (f *Files) StageMany(a entropy.AssignmentID, all map[string][]byte) (missing []string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, sum := range slices.Sorted(maps.Keys(all)) {
		if contentsOf(f.staged, a).put(sum, int64(len(all[sum])), all[sum]) != nil {
			missing = append(missing, sum)
		}
	}
	return missing, nil
}

// Publish moves the completely staged artifacts into the blob store.
func (f *Files) Publish(_ context.Context, a entropy.AssignmentID, arts []entropy.Artifact) (missing []string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, art := range arts {
		b, ok := f.blobs[art.SHA256]
		if !ok {
			b, ok = f.staged[a][art.SHA256]
		}
		if !ok || f.blobs.put(art.SHA256, art.Size, b) != nil {
			missing = append(missing, art.SHA256)
		}
	}
	return missing, nil
}

// Discard drops an assignment's staged uploads.
func (f *Files) Discard(a entropy.AssignmentID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.staged, a)
}

// AppendLog stores output at an offset, and returns the size of the log.
func (f *Files) AppendLog(a entropy.AssignmentID, stream string, offset int64, p []byte) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := logKey{a, stream}
	f.logs[key] = extend(f.logs[key], offset, p)
	return int64(len(f.logs[key])), nil
}

// PutLogs stores the whole output of assignments.
func (f *Files) PutLogs(outputs map[entropy.AssignmentID]*jobs.Attachment) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for a, output := range outputs {
		for key, p := range map[logKey][]byte{{a, "stdout"}: output.Stdout, {a, "stderr"}: output.Stderr} {
			f.logs[key] = extend(f.logs[key], 0, p)
		}
	}
	return nil
}

// SkipLog fills a log with empty lines up to an offset.
func (f *Files) SkipLog(a entropy.AssignmentID, stream string, offset int64) error {
	size := f.LogSize(a, stream)
	_, err := f.AppendLog(a, stream, size, bytes.Repeat([]byte("\n"), int(max(0, offset-size))))
	return err
}

// ReadLog returns at most limit bytes from an offset, and the offset after them.
func (f *Files) ReadLog(a entropy.AssignmentID, stream string, offset int64, limit int) ([]byte, int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.logs[logKey{a, stream}]
	b = b[min(offset, int64(len(b))):]
	b = b[:min(limit, len(b))]
	return bytes.Clone(b), offset + int64(len(b)), nil
}

// LogBytes is the same as LogSize, because these logs have no gaps.
func (f *Files) LogBytes(a entropy.AssignmentID, stream string) int64 { return f.LogSize(a, stream) }

// LogSize returns the size of a log in bytes.
func (f *Files) LogSize(a entropy.AssignmentID, stream string) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return int64(len(f.logs[logKey{a, stream}]))
}

// PutCheckpoint stores a part of a job's checkpoints.
func (f *Files) PutCheckpoint(_ context.Context, id entropy.JobID, p jobs.CheckpointPart, r io.Reader) error {
	return f.receive(r, func(b []byte) error { return contentsOf(f.parts, id).put(p.SHA256, p.Size, b) })
}

// MissingCheckpoint returns the parts that are not stored.
func (f *Files) MissingCheckpoint(id entropy.JobID, parts []jobs.CheckpointPart) (missing []string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range parts {
		if int64(len(f.parts[id][p.SHA256])) != p.Size {
			missing = append(missing, p.SHA256)
		}
	}
	return missing, nil
}

// OpenCheckpoint opens a part.
func (f *Files) OpenCheckpoint(id entropy.JobID, sum string) (io.ReadCloser, int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.parts[id].open(sum)
}

// CheckpointRoom returns nil: there is always room.
func (f *Files) CheckpointRoom(int64) error { return nil }

// PruneCheckpoints removes the parts that no manifest in keep refers to.
func (f *Files) PruneCheckpoints(id entropy.JobID, keep []jobs.CheckpointPart) error {
	return f.LinkCheckpoints(id, id, keep)
}

// LinkCheckpoints replaces the destination job's parts with the source job's parts that manifests refer to.
func (f *Files) LinkCheckpoints(from, to entropy.JobID, manifests []jobs.CheckpointPart) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	needed := contents{}
	for _, manifest := range manifests {
		m, err := jobs.DecodeCheckpointManifest(f.parts[from][manifest.SHA256])
		if err != nil {
			return err
		}
		for _, p := range append(m.Packs, manifest) {
			if b, ok := f.parts[from][p.SHA256]; ok {
				needed[p.SHA256] = b
			}
		}
	}
	if f.parts[to] = needed; len(needed) == 0 {
		delete(f.parts, to)
	}
	return nil
}

// CheckpointJobs returns the jobs that have parts stored.
func (f *Files) CheckpointJobs() ([]entropy.JobID, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.parts)), nil
}
