package undeclared

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

func TestAPlainJobKeepsOnlyWhatItWrote(t *testing.T) {
	dir, given := t.TempDir(), map[string]*tree.Entry{}
	for _, name := range []string{"read", "rewritten", "grown", "deleted"} {
		given[name] = &tree.Entry{Kind: tree.File, Path: name, Size: 3, SHA256: tree.Sum([]byte("old"))}
	}
	filetest.Write(t, dir, filetest.Tree{"read": "old", "rewritten": "new", "grown": "older", "model": "1", "__pycache__/a": "", "env/pyvenv.cfg": ""})
	began := time.Now()
	for _, name := range []string{"read", "rewritten"} { // the clock of files has not ticked since the inputs were placed
		filetest.Must(t, os.Chtimes(dir+"/"+name, began, began.Add(-time.Millisecond)))
	}
	list := scanPlain(dir, changes.Start{Entries: given, Placed: began})
	var names []string
	for _, e := range list.Entries {
		names = append(names, e.Path)
	}
	if !slices.Equal(names, []string{"grown", "model", "rewritten"}) || len(list.Given) > 0 || list.Problem != "" {
		t.Errorf("the list is %+v", list)
	}
}

func TestKeepHome(t *testing.T) {
	root, err := workspace.OpenRoot(t.TempDir())
	filetest.Must(t, err)
	d, temp, outside := root.Dir("a"), t.TempDir(), t.TempDir()
	home := temp + "/" + workspace.TempHome
	filetest.Write(t, d.Scratch(), filetest.Tree{"entropy-home/model": "earlier"})
	filetest.Write(t, temp, filetest.Tree{"scrap": ""})
	filetest.Write(t, outside, filetest.Tree{"private": ""})
	filetest.Write(t, home, filetest.Tree{"model": "new", "out/.done": "1", "locked/a": "2", "empty/": "", ".history": "", ".config/a": "",
		"conda/conda-meta/a": "", "out/__pycache__/a": "", "go/pkg/mod/a": ""})
	filetest.Must(t, os.Symlink(outside, home+"/link"))
	filetest.Must(t, os.Chmod(home+"/locked", 0o500))
	defer os.Chmod(home+"/locked", 0o700)
	filetest.Must(t, KeepHome(d, temp))
	filetest.Want(t, d.Scratch(), filetest.Tree{"entropy-home/model": "new", "entropy-home/out/.done": "1", "entropy-home/locked/a": "2"})

	// A link in the place of either directory leads nowhere.
	filetest.Must(t, os.RemoveAll(d.Scratch()+"/entropy-home"))
	filetest.Must(t, os.Symlink(outside, d.Scratch()+"/entropy-home"))
	filetest.Write(t, home, filetest.Tree{"model": "new"})
	if KeepHome(d, temp) == nil {
		t.Error("the loss of the files was not reported")
	}
	temp = t.TempDir()
	filetest.Must(t, os.Symlink(outside, temp+"/"+workspace.TempHome))
	filetest.Must(t, os.Remove(d.Scratch()+"/entropy-home"))
	_ = KeepHome(d, temp)
	filetest.Want(t, outside, filetest.Tree{"private": ""})
}
