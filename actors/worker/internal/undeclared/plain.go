package undeclared

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

const (
	clockTick   = 20 * time.Millisecond // how far the times of files can be behind the clock
	maxCompared = 256 << 10             // bytes; a job is not expected to rewrite a larger input within a tick of its start
)

// scanPlain lists what a job without a project wrote. Its inputs are not the user's directory, so a fetch must neither
// delete nor replace files because of them.
//
// Such a job does not wait for the file system's clock to tick, so start.Placed is only the time of its start. An input
// that is about as old is compared by content.
func scanPlain(dir string, start changes.Start) changes.List {
	began := start.Placed
	start.Placed = began.Add(-clockTick)
	list := changes.Scan(dir, &start)
	list.Given, list.Entries = nil, slices.DeleteFunc(list.Entries, func(e tree.Entry) bool {
		if old := start.Entries[e.Path]; old == nil || e.Kind != tree.File || old.Kind != tree.File {
			return e.Kind == shipped.Gone
		} else if old.Size != e.Size || e.Modified > began.UnixNano() {
			return false
		}
		return e.Size > maxCompared || hasContent(dir, &e)
	})
	return list
}

// hasContent reports whether a small file has the hash in its entry.
func hasContent(dir string, e *tree.Entry) bool {
	f, err := collect.Open(collect.File{Root: dir, Name: e.Path})
	if err != nil {
		return false
	}
	defer f.Close()
	content := make([]byte, e.Size)
	_, err = io.ReadFull(f, content)
	return err == nil && tree.Sum(content) == e.SHA256
}

// homeFolder is the subdirectory of the working directory that receives the files of a temporary home.
const homeFolder = "entropy-home"

// KeepHome moves the visible files of a temporary home into the working directory, so that they are among the job's
// changes. It leaves environments and caches. The argument temp is the directory that contains the home. Call it with the
// permissions of the job's account, after its processes have ended.
func KeepHome(d workspace.Dir, temp string) error {
	from, err := os.OpenRoot(temp) // a container may have left links to the host's files on either side
	if err != nil {
		return nil // the job has removed or locked it
	}
	defer from.Close()
	to, err := os.OpenRoot(d.Scratch())
	if err != nil {
		return err
	}
	defer to.Close()
	var failed error
	err = jobfs.Walk(from, workspace.TempHome, func(name string, e fs.DirEntry, err error) error {
		switch below := name[len(workspace.TempHome):]; {
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			failed = cmp.Or(failed, err)
		case below == "" || err != nil:
		case path.Dir(below) == "/" && e.Name()[0] == '.', below == "/go/pkg", e.IsDir() && changes.Disposable(from, name):
			if e.IsDir() {
				return fs.SkipDir
			}
		case e.Type().IsRegular():
			failed = cmp.Or(failed, move(from, name, to, homeFolder+below))
		}
		return nil
	})
	return cmp.Or(failed, err)
}

// move renames a file into another root. It copies the file if that is on another mount, or its directory is read-only.
func move(from *os.Root, name string, to *os.Root, newName string) error {
	if err := to.MkdirAll(path.Dir(newName), 0o755); err != nil {
		return err
	}
	oldDir, err := from.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer oldDir.Close()
	newDir, err := to.Open(path.Dir(newName))
	if err != nil {
		return err
	}
	defer newDir.Close()
	if unix.Renameat(int(oldDir.Fd()), path.Base(name), int(newDir.Fd()), path.Base(name)) == nil {
		return nil
	}
	in, err := from.Open(name)
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	_ = to.Remove(newName) // an earlier job's version; the next call reports any obstacle
	out, err := to.OpenFile(newName, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
