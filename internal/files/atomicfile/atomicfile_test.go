package atomicfile_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// wantOnly checks that path has the given content and is alone in its directory.
func wantOnly(t *testing.T, path, content string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != content {
		t.Errorf("content = %q, %v; want %q", got, err, content)
	}
	wantAlone(t, path)
}

func wantAlone(t *testing.T, path string) {
	t.Helper()
	if entries, err := os.ReadDir(filepath.Dir(path)); err != nil || len(entries) != 1 {
		t.Errorf("directory has %v, %v; want only %s", entries, err, filepath.Base(path))
	}
}

func TestWriteReplacesContentAndMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for _, c := range []struct {
		content string
		mode    fs.FileMode
	}{{"the longer first", 0o666}, {"second", 0o600}, {"", 0o644}} {
		if err := atomicfile.Write(path, []byte(c.content), c.mode); err != nil {
			t.Fatal(err)
		}
		wantOnly(t, path, c.content)
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if runtime.GOOS != "windows" && info.Mode() != c.mode {
			t.Errorf("mode = %v, want %v", info.Mode(), c.mode)
		}
	}
}

func TestWriteDoesNotModifyTheOldFile(t *testing.T) {
	path, old := filepath.Join(t.TempDir(), "file"), filepath.Join(t.TempDir(), "old")
	err := errors.Join(os.WriteFile(path, []byte("old"), 0o600), os.Link(path, old), atomicfile.Write(path, []byte("new"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	wantOnly(t, path, "new")
	wantOnly(t, old, "old")
}

func TestFailedWriteLeavesNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "directory")
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := atomicfile.Write(path, []byte("x"), 0o600); err == nil {
		t.Error("a file replaced a directory")
	}
	wantAlone(t, path)
}

func TestCreateNeverReplaces(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := atomicfile.Create(path, []byte("first"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := atomicfile.Create(path, []byte("second"), 0o600); !errors.Is(err, fs.ErrExist) {
		t.Errorf("second Create = %v, want fs.ErrExist", err)
	}
	wantOnly(t, path, "first")
}

func TestMissingDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing")
	path := filepath.Join(dir, "file")
	for name, err := range map[string]error{
		"Write":   atomicfile.Write(path, nil, 0o600),
		"Create":  atomicfile.Create(path, nil, 0o600),
		"SyncDir": atomicfile.SyncDir(dir),
	} {
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s = %v, want fs.ErrNotExist", name, err)
		}
	}
}

func TestJSON(t *testing.T) {
	path, got := filepath.Join(t.TempDir(), "state"), 1
	if found, err := atomicfile.ReadJSON(path, &got); found || err != nil || got != 1 {
		t.Errorf("ReadJSON of a missing file = %t, %v, and read %d", found, err, got)
	}
	if err := atomicfile.WriteJSON(path, 2, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := atomicfile.WriteJSON(path, func() {}, 0o600); err == nil {
		t.Error("WriteJSON encoded a function")
	}
	wantOnly(t, path, "2")
	if found, err := atomicfile.ReadJSON(path, &got); !found || err != nil || got != 2 {
		t.Errorf("ReadJSON = %t, %v, and read %d; want 2", found, err, got)
	}
	if found, err := atomicfile.ReadJSON(path, new(string)); !found || err == nil {
		t.Errorf("ReadJSON into the wrong type = %t, %v", found, err)
	}
}
