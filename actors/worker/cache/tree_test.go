package cache

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// origin serves blobs, and breaks off each download after cutAt bytes unless that is 0.
type origin struct {
	mu      sync.Mutex
	blobs   map[string][]byte
	offsets []int64
	cutAt   int
}

func (o *origin) open(_ context.Context, sum string, offset int64) (io.ReadCloser, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.offsets = append(o.offsets, offset)
	rest, ok := o.blobs[sum]
	if !ok {
		return nil, errors.New("unreachable")
	}
	if rest = rest[offset:]; o.cutAt > 0 && len(rest) > o.cutAt {
		return io.NopCloser(io.MultiReader(bytes.NewReader(rest[:o.cutAt]), iotest.ErrReader(io.ErrUnexpectedEOF))), nil
	}
	return io.NopCloser(bytes.NewReader(rest)), nil
}

// unpackFiles caches a tree with one file for each name. Each file contains its own name.
func (o *origin) unpackFiles(t *testing.T, c *Cache, names ...string) workspace.Layer {
	t.Helper()
	var m tree.Manifest
	var inputs []entropy.Input
	for _, name := range names {
		o.blobs[tree.Sum([]byte(name))] = []byte(name)
		inputs = append(inputs, entropy.Input{Path: name, SHA256: tree.Sum([]byte(name)), Size: int64(len(name))})
	}
	m.AddInputs(inputs)
	layer, release, err := c.Tree(t.Context(), tree.Sum(m.Encode()), func() ([]byte, error) { return m.Encode(), nil }, o.open)
	if err != nil {
		t.Fatal(err)
	}
	release()
	return layer
}

func openWith(t *testing.T, conf Config) *Cache {
	t.Helper()
	c, err := Open(conf)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func onDisk(path string) bool { _, err := os.Stat(path); return err == nil }

func TestTreesShareContentAndSurviveOnlyFlushed(t *testing.T) {
	conf, o := Config{Dir: t.TempDir(), Limit: 1 << 30, BootID: "one"}, &origin{blobs: map[string][]byte{}}
	c := openWith(t, conf)
	first := o.unpackFiles(t, c, "a", "b")
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	second := o.unpackFiles(t, openWith(t, conf), "a", "b", "c") // after a restart of the agent
	if got, err := os.ReadFile(second.Files() + "/b"); string(got) != "b" || len(o.offsets) != 3 {
		t.Errorf("got %q, %v after %d downloads; want 3", got, err, len(o.offsets))
	}
	conf.BootID = "two"
	if openWith(t, conf); !onDisk(first.Files()) || onDisk(second.Files()) {
		t.Errorf("after a reboot the flushed tree is there: %t, the other: %t", onDisk(first.Files()), onDisk(second.Files()))
	}
}

func TestEvictionSparesWhatWorkspacesName(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	jobs, err := workspace.OpenRoot(t.TempDir())
	must(err)
	c, o := openWith(t, Config{Dir: t.TempDir(), Limit: 1, BootID: "one", Jobs: jobs}), &origin{blobs: map[string][]byte{}}
	used, unused := o.unpackFiles(t, c, "a"), o.unpackFiles(t, c, "b")
	plan := &workspace.Plan{Project: used, Setup: &workspace.SetupPlan{Environment: jobs.Environment("lab", nil)}}
	env := plan.Setup.Environment
	dir, err := jobs.Make("running")
	must(errors.Join(err, dir.SavePlan(plan)))
	_, err = env.Admit(false)
	must(errors.Join(err, env.Begin(t.Context(), plan, 0, 0)))
	size, err := env.Seal(0)
	must(errors.Join(err, env.Publish(size+2)))
	if c.Trim(); !onDisk(used.Files()) || !env.Use() || onDisk(unused.Files()) {
		t.Errorf("while the job runs: its tree %t, its environment %t, the other tree %t", onDisk(used.Files()), env.Use(), onDisk(unused.Files()))
	}
	must(dir.Remove())
	if c.Trim(); onDisk(used.Files()) || onDisk(string(env)) {
		t.Error("the job's tree or environment stays after its workspace is gone")
	}
}

func TestDownloadsContinue(t *testing.T) {
	const mib = tree.LargeFile
	content := bytes.Repeat([]byte("0123456"), 3*mib/7)
	sum, conf := tree.Sum(content), Config{Dir: t.TempDir(), Limit: 1 << 30, BootID: "one"}
	o := &origin{blobs: map[string][]byte{sum: content}, cutAt: mib}
	once := func(ctx context.Context, sum string, offset int64) (io.ReadCloser, error) {
		if offset > 0 {
			return nil, errors.New("unreachable")
		}
		return o.open(ctx, sum, offset)
	}
	if _, _, err := openWith(t, conf).File(t.Context(), sum, int64(len(content)), once); err == nil {
		t.Fatal("a third of the file was accepted")
	}
	path, _, err := openWith(t, conf).File(t.Context(), sum, int64(len(content)), o.open)
	if got, _ := os.ReadFile(path); err != nil || !bytes.Equal(got, content) || !slices.Equal(o.offsets, []int64{0, mib, 2 * mib}) {
		t.Errorf("got %d bytes, %v, from the offsets %d", len(got), err, o.offsets)
	}
}

func TestBrokenDownloadsCountTowardTheLimit(t *testing.T) {
	conf := Config{Dir: t.TempDir(), Limit: 2 * tree.LargeFile, BootID: "one"}
	broken := func(_ context.Context, _ string, offset int64) (io.ReadCloser, error) {
		if offset > 0 {
			return nil, errors.New("unreachable")
		}
		return io.NopCloser(io.MultiReader(bytes.NewReader(make([]byte, tree.LargeFile)), iotest.ErrReader(io.ErrUnexpectedEOF))), nil
	}
	wantParts := func(want int) {
		t.Helper()
		if parts, _ := filepath.Glob(conf.Dir + "/*" + partSuffix); len(parts) != want {
			t.Errorf("%d parts are left, want %d", len(parts), want)
		}
	}
	c := openWith(t, conf)
	for i := range 5 {
		if _, _, err := c.File(t.Context(), tree.Sum([]byte{byte(i)}), 2*tree.LargeFile, broken); err == nil {
			t.Fatal("half of the file was accepted")
		}
	}
	wantParts(3) // the newest partial download is kept, because it may be resumed at once
	c.Trim()
	wantParts(2)
	conf.Limit /= 2
	openWith(t, conf)
	wantParts(1)
}

func TestTreesThatShareContentKeepTheirOwnTimes(t *testing.T) {
	for _, size := range []int{10, tree.LargeFile} {
		content := make([]byte, size)
		c, o := openWith(t, Config{Dir: t.TempDir(), Limit: 1 << 30, BootID: "a"}), &origin{blobs: map[string][]byte{tree.Sum(content): content}}
		var m tree.Manifest
		m.AddInputs([]entropy.Input{{Path: "a", SHA256: tree.Sum(content), Size: int64(size)}})
		times := []int64{1e18, 11e17, 11e17}
		var names []string
		for i, modified := range times {
			m.Entries[0].Modified = modified
			layer, release, err := c.Tree(t.Context(), tree.Sum([]byte{byte(i)}), func() ([]byte, error) { return append(m.Encode(), m.EncodeTimes()...), nil }, o.open)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(release)
			names = append(names, layer.Files()+"/a")
		}
		for i, name := range names {
			if info, err := os.Stat(name); err != nil || info.ModTime().UnixNano() != times[i] {
				t.Errorf("size %d, tree %d: got %v, %v", size, i, info, err)
			}
		}
		if len(o.offsets) != 1 || !linked(names[2]) {
			t.Errorf("size %d: %d downloads, linked %t; want 1, true", size, len(o.offsets), linked(names[2]))
		}
	}
}

// The small files of an interrupted tree are not downloaded again, unless the host has rebooted.
func TestTreesContinue(t *testing.T) {
	for boot, want := range map[string]int{"first": 1, "second": 13} {
		o, dir := &origin{blobs: map[string][]byte{}}, t.TempDir()
		var inputs []entropy.Input
		for i := range 13 {
			content := bytes.Repeat([]byte{byte(i)}, tree.LargeFile/4)
			o.blobs[tree.Sum(content)] = content
			inputs = append(inputs, entropy.Input{Path: string(rune('a' + i)), SHA256: tree.Sum(content), Size: int64(len(content))})
		}
		var m tree.Manifest
		m.AddInputs(inputs)
		var served sync.WaitGroup
		served.Add(len(inputs) - 1)
		unpack := func(boot string, from Source) error {
			c := openWith(t, Config{Dir: dir, Limit: 1 << 30, BootID: boot})
			_, _, err := c.Tree(t.Context(), tree.Sum(m.Encode()), func() ([]byte, error) { return m.Encode(), nil }, from)
			return err
		}
		if unpack("first", func(ctx context.Context, sum string, offset int64) (io.ReadCloser, error) {
			if sum == inputs[len(inputs)-1].SHA256 {
				served.Wait()
				return nil, errors.New("unreachable")
			}
			defer served.Done()
			return o.open(ctx, sum, offset)
		}) == nil {
			t.Fatal("the download was not interrupted")
		}
		o.offsets = nil
		if err := unpack(boot, o.open); err != nil || len(o.offsets) != want {
			t.Errorf("in the %s boot, %d files were downloaded: %v", boot, len(o.offsets), err)
		}
	}
}
