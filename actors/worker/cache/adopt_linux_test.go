package cache

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// produced is an artifact in a job's directory.
type produced struct {
	entropy.Artifact
	dir string
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func produce(t *testing.T, fill byte) produced {
	content, dir := bytes.Repeat([]byte{fill}, tree.LargeFile), t.TempDir()
	succeed(t, os.WriteFile(dir+"/out", content, 0o600))
	return produced{entropy.Artifact{Name: dir + "/out", SHA256: tree.Sum(content), Size: tree.LargeFile}, dir}
}

func (p *produced) adoptInto(c *Cache) error {
	return c.Adopt([]entropy.Artifact{p.Artifact}, p.dir, func(int) (*os.File, error) { return os.Open(p.Name) })(context.Background())
}

func (p *produced) cachedIn(c *Cache) bool {
	path, release, err := c.File(context.Background(), p.SHA256, p.Size, func(context.Context, string, int64) (io.ReadCloser, error) {
		return nil, errors.New("no download")
	})
	if err != nil {
		return false
	}
	defer release()
	return hasContent(p.SHA256, path)
}

func TestAResultIsMovedOnlyIfItsJobCannotChangeIt(t *testing.T) {
	for name, prepare := range map[string]func(*produced) error{
		"moved":          func(*produced) error { return nil },
		"linked":         func(p *produced) error { return os.Link(p.Name, p.Name+"2") },
		"world-writable": func(p *produced) error { return os.Chmod(p.Name, 0o666) },
		"elsewhere":      func(p *produced) error { p.dir = t.TempDir(); return nil },
		"open": func(p *produced) error {
			f, err := os.OpenFile(p.Name, os.O_WRONLY, 0)
			t.Cleanup(func() { f.Close() })
			return err
		},
	} {
		c, err := Open(Config{Dir: t.TempDir(), Limit: 1 << 30})
		p := produce(t, 1)
		succeed(t, errors.Join(err, prepare(&p), p.adoptInto(c)))
		if moved := linked(c.path(p.SHA256)); moved != (name == "moved") || !p.cachedIn(c) {
			t.Errorf("%s: moved is %t, cached is %t", name, moved, p.cachedIn(c))
		}
	}
}

func TestAResultCannotTakeAnotherHash(t *testing.T) {
	c, err := Open(Config{Dir: t.TempDir(), Limit: 1 << 30})
	succeed(t, err)
	p := produce(t, 1)
	p.SHA256 = produce(t, 2).SHA256
	err = p.adoptInto(c)
	if left, _ := os.ReadDir(c.conf.Dir); err == nil || len(left)+len(c.entries) > 0 {
		t.Errorf("%v, and the cache has %v", err, left)
	}
}

func TestResultsKeepTheLimit(t *testing.T) {
	c, err := Open(Config{Dir: t.TempDir(), Limit: 2 * tree.LargeFile})
	x, y, z := produce(t, 1), produce(t, 2), produce(t, 3)
	succeed(t, errors.Join(err, x.adoptInto(c), y.adoptInto(c), z.adoptInto(c)))
	if c.size != c.conf.Limit || x.cachedIn(c) || !y.cachedIn(c) || !z.cachedIn(c) {
		t.Errorf("the cache has %d bytes in %v, want the two newest results", c.size, c.entries)
	}
}
