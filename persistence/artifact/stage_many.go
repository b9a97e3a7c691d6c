package artifact

import (
	"crypto/sha256"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/flush"
)

// StageMany stages small artifacts, keyed by hash, with a single flush. It returns the hashes that it could not
// stage; retrying one with [Store.Stage] gives the reason.
func (s *Store) StageMany(a entropy.AssignmentID, contents map[string][]byte) (missing []string, err error) {
	if err := core.ValidateID("assignment id", string(a)); err != nil {
		return nil, err
	}
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	st, err := s.acquire(a)
	if err != nil {
		return nil, s.fault("stage artifacts", err)
	}
	defer s.release(a, st)
	st.publishing.RLock() // blocks a concurrent Discard
	defer st.publishing.RUnlock()
	if !st.addFiles(0) {
		return nil, discarded(a)
	}
	dir := s.path(stageDir, string(a))
	temp, err := os.MkdirTemp(s.path(tempDir), "many-*")
	if err = errors.Join(err, os.MkdirAll(dir, 0o700)); err != nil {
		return nil, s.fault("stage artifacts", err)
	}
	defer os.RemoveAll(temp)
	files, missing := s.writeAll(st, temp, dir, contents)
	flushed := flush.Files(files)
	st.moving.Lock()
	defer st.moving.Unlock()
	for i, err := range flushed {
		sum := filepath.Base(files[i].Name())
		repeat := exists(dir + "/" + sum)
		if errors.Join(err, files[i].Close()) == nil && !repeat && s.disk.rename(files[i].Name(), dir+"/"+sum) == nil {
			continue
		}
		st.free(int64(len(contents[sum])))
		st.addFiles(-1)
		if !repeat {
			missing = append(missing, sum)
		}
	}
	return missing, nil
}

// filesPerWriter is the number of small files per writer goroutine. Each writer has its own directory, because the
// kernel serializes file creation within a directory.
const filesPerWriter = 128

// writeAll writes artifacts below temp. It returns the open files, and the hashes that it could not write.
func (s *Store) writeAll(st *staging, temp, dir string, contents map[string][]byte) (files []*os.File, missing []string) {
	var writers sync.WaitGroup
	var mu sync.Mutex
	for sums := range slices.Chunk(slices.Collect(maps.Keys(contents)), filesPerWriter) {
		writers.Go(func() {
			own, err := os.MkdirTemp(temp, "")
			if err != nil {
				own = temp
			}
			for _, sum := range sums {
				f, there := s.writeSmall(st, own, dir, sum, contents[sum])
				mu.Lock()
				if f != nil {
					files = append(files, f)
				} else if !there {
					missing = append(missing, sum)
				}
				mu.Unlock()
			}
		})
	}
	writers.Wait()
	return files, missing
}

// writeSmall writes an artifact into the directory temp and returns the open file. If it returns no file, the boolean
// is true if the artifact is already staged or stored, and false after a failure.
func (s *Store) writeSmall(st *staging, temp, dir, sum string, content []byte) (f *os.File, there bool) {
	size, h := int64(len(content)), sha256.New()
	if h.Write(content); s.checkContent(sum, size) != nil || matches(h, sum) != nil {
		return nil, false
	}
	if ok, err := s.stored(sum, size); ok || err != nil || exists(dir+"/"+sum) {
		return nil, err == nil
	}
	if s.room.Write(filepath.Base(dir), sum, size) != nil || !st.reserve(size, s.conf.MaxStaged) {
		return nil, false
	}
	if st.addFiles(1) {
		f, err := os.OpenFile(temp+"/"+sum, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			if _, err = s.disk.write(f, content, 0); err == nil {
				return f, false
			}
			f.Close()
		}
		st.addFiles(-1)
	}
	st.free(size)
	return nil, false
}

// addFiles adds n to the file count. It returns false if the staging area was discarded or would exceed the limit.
func (st *staging) addFiles(n int) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.gone || n > 0 && st.count+n > jobs.MaxJobArtifacts {
		return false
	}
	st.count += n
	return true
}
