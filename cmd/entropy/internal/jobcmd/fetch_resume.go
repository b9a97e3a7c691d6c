package jobcmd

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/hashcopy"
)

// resumableFile is the minimum size in bytes of an interrupted download that is kept for resuming.
const resumableFile = 1 << 20

// keptPart returns the path at which a file's partial download is kept.
func keptPart(name string, file *entropy.Artifact) string {
	return filepath.Join(filepath.Dir(name), ".part-"+file.SHA256)
}

// mayResume reports whether an earlier download may have left all or part of a large file.
func (f *fetcher) mayResume(l *jobFiles, at int) bool {
	file := &l.files[at]
	if file.Size < resumableFile || f.fresh == file || !entropy.ValidSHA256(file.SHA256) {
		return false
	}
	name := l.pathOf(file.Name)
	if info, err := f.root.Lstat(name); err == nil && info.Mode().IsRegular() && info.Size() == file.Size {
		return true
	}
	_, err := f.root.Lstat(keptPart(name, file))
	return err == nil
}

// resume finishes the file at index *at by reusing what an earlier download left on disk, and advances *at. If that
// data is unusable, it marks the file to be downloaded from the start.
func (f *fetcher) resume(ctx context.Context, l *jobFiles, at *int) error {
	file := &l.files[*at]
	name := l.pathOf(file.Name)
	part := keptPart(name, file)
	if f.isComplete(name, file) {
		f.bar.Add(0, file.Size)
	} else if done, err := f.continuePart(ctx, l, file, part); err != nil {
		return err
	} else if !done {
		f.fresh = file
		_ = f.root.Remove(part)
		return nil
	}
	_ = f.root.Remove(part)
	f.bar.Add(1, 0)
	f.deliver(l, *at).done <- nil
	*at++
	return nil
}

func (f *fetcher) isComplete(name string, file *entropy.Artifact) bool {
	if info, err := f.root.Lstat(name); err != nil || !info.Mode().IsRegular() || info.Size() != file.Size {
		return false
	}
	local, err := f.root.Open(name)
	if err != nil {
		return false
	}
	defer local.Close()
	h := sha256.New()
	_, err = hashcopy.Copy(io.Discard, h, local)
	return err == nil && hex.EncodeToString(h.Sum(nil)) == file.SHA256 && (file.Mode == 0 || local.Chmod(os.FileMode(file.Mode).Perm()) == nil)
}

// continuePart resumes a partial download and reports whether the file is now complete. An error means that the
// download was interrupted again.
func (f *fetcher) continuePart(ctx context.Context, l *jobFiles, file *entropy.Artifact, part string) (bool, error) {
	info, err := f.root.Lstat(part)
	if l.attempt != 0 || err != nil || !info.Mode().IsRegular() || info.Size() > file.Size {
		return false, nil //nolint:nilerr // there is nothing to continue
	}
	rest := io.NopCloser(io.Reader(strings.NewReader("")))
	if info.Size() < file.Size {
		if rest, err = f.service.OpenArtifactAt(ctx, l.job, file.Name, info.Size()); entropy.ErrorCode(err) == entropy.CodeNotFound {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	defer rest.Close()
	f.retry.OK()
	from := &source{r: rest, bar: f.bar}
	if err = f.write(l.pathOf(file.Name), file, from, part); from.err != nil {
		return false, interruptedError(file.Name, from.err)
	}
	return err == nil, nil
}
