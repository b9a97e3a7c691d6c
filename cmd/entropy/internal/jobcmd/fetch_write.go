package jobcmd

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/flush"
)

// draft is a complete, verified file that is still open under a temporary name.
type draft struct {
	file       *os.File
	part, name string
	parent     *os.Root // the containing directory, if it is open
	done       chan<- error
}

// within returns the nearest open directory, and the draft's temporary and final names relative to it. This saves
// system calls, because os.Root reopens every path component on each call.
func (d *draft) within(root *os.Root) (_ *os.Root, part, name string) {
	if d.parent == nil {
		return root, d.part, d.name
	}
	return d.parent, filepath.Base(d.part), filepath.Base(d.name)
}

// maxOpenParents bounds the directories that stay open.
const maxOpenParents = 64

// makeParent creates a directory. It returns an open handle for it, or nil if the directory is the root or too many are
// already open.
func (f *fetcher) makeParent(name string) (dir *os.Root, err error) {
	dir, made := f.parents[name]
	if made || name == "." {
		return dir, nil
	}
	if err = f.root.MkdirAll(name, 0o755); err == nil && len(f.parents) < maxOpenParents {
		dir, err = f.root.OpenRoot(name)
	}
	if err == nil {
		f.parents[name] = dir
	}
	return dir, err
}

func (f *fetcher) closeParents() {
	for _, dir := range f.parents {
		if dir != nil {
			dir.Close()
		}
	}
}

// flush syncs the pending small files to disk and renames them into place.
func (f *fetcher) flush() {
	f.startFlush()
	f.flushing.Wait()
}

// startFlush waits for the previous flush, then starts a new one in the background.
func (f *fetcher) startFlush() {
	drafts := f.unflushed
	f.unflushed = nil
	f.flushing.Wait()
	f.flushing.Go(func() {
		files := make([]*os.File, len(drafts))
		for i := range files {
			files[i] = drafts[i].file
		}
		for i, err := range flush.Files(files) {
			drafts[i].done <- f.publish(drafts[i], err)
		}
	})
}

// publish closes a downloaded temporary file and renames it into place. The err argument is the result of syncing the
// file; if it is not nil, publish removes the file instead.
func (f *fetcher) publish(d draft, err error) error {
	if err = errors.Join(err, d.file.Close()); err == nil {
		root, part, name := d.within(f.root)
		err = root.Rename(part, name)
	}
	if err != nil {
		f.root.Remove(d.part)
		return fmt.Errorf("write %s: %w", filepath.ToSlash(d.name), err)
	}
	return nil
}

// write writes a file under a temporary name, verifies its size and hash, and renames it into place. If the "kept"
// argument is the path of a partial download, content is appended to it.
func (f *fetcher) write(name string, file *entropy.Artifact, content io.Reader, kept string) error {
	d, err := f.writeDraft(name, file, content, kept)
	if err != nil {
		return err
	}
	return f.publish(d, d.file.Sync())
}

func (f *fetcher) writeDraft(name string, file *entropy.Artifact, content io.Reader, kept string) (d draft, err error) {
	d.name = name
	if !filepath.IsLocal(d.name) || !entropy.LocalPath(file.Name) {
		return d, entropy.Errorf(entropy.CodeInvalid, "artifact %q would be written outside the output directory", file.Name)
	}
	parent, flags := filepath.Dir(d.name), os.O_WRONLY|os.O_CREATE|os.O_EXCL
	d.parent, err = f.makeParent(parent)
	d.part = filepath.Join(parent, ".part-"+entropy.NewID())
	if kept != "" && err == nil {
		flags, err = os.O_RDWR, f.root.Rename(kept, d.part) // the rename keeps other commands from resuming it
	}
	if err == nil {
		root, part, _ := d.within(f.root)
		d.file, err = root.OpenFile(part, flags, 0o644)
	}
	if err != nil {
		return d, fmt.Errorf("write %s: %w", file.Name, err)
	}
	size, err := f.writeChecked(d.file, content, file, kept != "")
	if err == nil {
		return d, nil
	}
	d.file.Close()
	if from, ok := content.(*source); ok && from.err != nil && size >= resumableFile && entropy.ValidSHA256(file.SHA256) {
		f.fresh, _ = nil, f.root.Rename(d.part, keptPart(d.name, file))
	}
	f.root.Remove(d.part)
	return d, err
}

// writeChecked copies content into a new file, or to the end of a resumed one, and checks the
// whole file. It returns the file's size.
func (f *fetcher) writeChecked(file *os.File, content io.Reader, want *entropy.Artifact, resumed bool) (size int64, err error) {
	h := sha256.New()
	if resumed {
		size, err = io.Copy(h, file)
	}
	if err == nil {
		var n int64
		n, err = io.CopyBuffer(io.MultiWriter(file, h), io.LimitReader(content, want.Size+1-size), f.copying)
		size += n
	}
	if err == nil && want.Mode != 0 {
		err = file.Chmod(os.FileMode(want.Mode).Perm())
	}
	if err != nil {
		return size, fmt.Errorf("write %s: %w", want.Name, err)
	}
	if got := hex.EncodeToString(h.Sum(nil)); size != want.Size || got != want.SHA256 {
		return size, entropy.Errorf(entropy.CodeInternal, "%s is corrupt: received %d bytes with SHA-256 %s, expected %d bytes with %s",
			want.Name, size, got, want.Size, want.SHA256).
			WithHint("restore it on the control plane's host with entropy backup --repair")
	}
	return size, nil
}
