package download

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// plane serves blobs by name. Each job has the same ones.
type plane struct {
	entropy.Service
	names   []string
	content map[string][]byte // a missing name is missing content
	cut     int               // if positive, each answer ends after so many bytes
	limit   int               // if positive, it is unreachable after so many requests

	mu             sync.Mutex
	requests, sent int
}

type counted struct {
	io.Reader
	p *plane
}

func (c counted) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.p.mu.Lock()
	defer c.p.mu.Unlock()
	c.p.sent += n
	return n, err
}

func (p *plane) answer(body []byte) (io.ReadCloser, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.requests++; p.limit > 0 && p.requests > p.limit {
		return nil, entropy.Errorf(entropy.CodeUnavailable, "unreachable")
	}
	var r io.Reader = bytes.NewReader(body)
	if p.cut > 0 && p.cut < len(body) {
		r = io.MultiReader(bytes.NewReader(body[:p.cut]), iotest.ErrReader(errors.New("cut")))
	}
	return io.NopCloser(counted{r, p}), nil
}

func (p *plane) ArchiveArtifacts(_ context.Context, q entropy.ArtifactQuery) (io.ReadCloser, error) {
	names := q.Names
	if names == nil {
		names = p.names[q.Skip:]
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range names {
		if content, ok := p.content[name]; ok {
			w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content)) - q.Offset})
			w.Write(content[q.Offset:])
		} else if q.Changes {
			return nil, entropy.Errorf(entropy.CodeNotFound, "expired")
		}
		q.Offset = 0
	}
	w.Close()
	return p.answer(b.Bytes())
}

func (p *plane) OpenArtifact(ctx context.Context, id entropy.JobID, name string) (io.ReadCloser, entropy.Artifact, error) {
	r, err := p.OpenArtifactAt(ctx, id, name, 0)
	return r, entropy.Artifact{}, err
}

func (p *plane) OpenArtifactAt(_ context.Context, _ entropy.JobID, name string, offset int64) (io.ReadCloser, error) {
	return p.answer(p.content[name][offset:])
}

// add stores a blob that consists of files with the given sizes.
func (p *plane) add(from Source, sizes ...int) (files []File) {
	var content []byte
	blob := Blob{Name: fmt.Sprint("blob", len(p.names)), Index: len(p.names)}
	random := rand.NewChaCha8([32]byte{byte(blob.Index), byte(blob.Index >> 8)})
	for i, size := range sizes {
		b := make([]byte, size)
		random.Read(b)
		files = append(files, File{Name: fmt.Sprintf("dir/%s-%d", blob.Name, i), SHA256: tree.Sum(b), Size: int64(size), Mode: 0o644,
			From: from, Offset: int64(len(content)), Dir: "dir"})
		content = append(content, b...)
	}
	blob.Size = int64(len(content))
	for i := range files {
		files[i].Blob = blob
	}
	if p.content == nil {
		p.content = map[string][]byte{}
	}
	p.names, p.content[blob.Name] = append(p.names, blob.Name), content
	return files
}

// get downloads files, checks their order and content, and returns the names that were placed.
func (p *plane) get(t *testing.T, dir string, files []File) (placed []string, err error) {
	t.Helper()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	last := -1
	c := &Client{Service: p, Patience: &retry.Patience{Limit: time.Minute}}
	err = c.Files(t.Context(), root, files, func(i int, d *Draft) error {
		err := d.MoveTo(files[i].Name)
		if content, _ := root.ReadFile(files[i].Name); i <= last || tree.Sum(content) != files[i].SHA256 {
			t.Errorf("file %d came after %d, with %d of %d bytes", i, last, len(content), files[i].Size)
		}
		last, placed = i, append(placed, files[i].Name)
		return err
	})
	return placed, err
}

func parts(dir string) []string {
	names, _ := filepath.Glob(dir + "/dir/.part-*")
	return names
}

var (
	artifacts = Source{Job: "a"}
	changes   = Source{Job: "c", Changes: true}
)

func TestAnyFilesArriveThroughAnyCuts(t *testing.T) {
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			p, dir := &plane{cut: 20_000 + random.IntN(500_000)}, t.TempDir()
			size := func() int { return []int{0, 1, 511, 512, 3000, 3000, 3000, LargeFile + 1}[random.IntN(8)] }
			var files []File
			for range random.IntN(2 * maxNamed) {
				files = append(files, p.add(artifacts, size())...)
			}
			for range 5 {
				files = append(files, p.add(changes, size(), size(), 1, size())...)
			}
			if seed%2 == 1 {
				files = slices.DeleteFunc(files, func(File) bool { return random.IntN(4) == 0 })
			}
			if placed, err := p.get(t, dir, files); err != nil || len(placed) != len(files) || parts(dir) != nil {
				t.Errorf("seed %d: placed %d of %d files, left %q: %v", seed, len(placed), len(files), parts(dir), err)
			}
		})
	}
}

func TestManyFilesNeedFewRequests(t *testing.T) {
	p := new(plane)
	var files []File
	for i := range 300 {
		files = append(files, p.add(artifacts, i%3)...)
	}
	for range maxNamed {
		files = append(files, p.add(changes, 10, 20)...)
	}
	if placed, err := p.get(t, t.TempDir(), files); err != nil || len(placed) != len(files) || p.requests != 2 {
		t.Errorf("%d requests placed %d files: %v", p.requests, len(placed), err)
	}
}

func TestALaterDownloadContinues(t *testing.T) {
	for _, from := range []Source{artifacts, changes, {Job: "failed", Attempt: 2}} {
		synctest.Test(t, func(t *testing.T) {
			const size = 4 << 20
			p, dir := &plane{cut: size * 9 / 10, limit: 1}, t.TempDir()
			files := append(p.add(from, 10), p.add(from, size)...)
			if placed, err := p.get(t, dir, files); entropy.ErrorCode(err) != entropy.CodeUnavailable || len(placed) != 1 || len(parts(dir)) != 1 {
				t.Fatalf("%v: placed %q, left %q: %v", from, placed, parts(dir), err)
			}
			p.limit = 0
			if _, err := p.get(t, dir, files); err != nil || p.sent > size*101/100 || parts(dir) != nil {
				t.Errorf("%v: %d bytes were sent for %d, leaving %q: %v", from, p.sent, size, parts(dir), err)
			}
		})
	}
}

func TestDamageCostsOnlyItsFiles(t *testing.T) {
	for _, from := range []Source{artifacts, changes} {
		p, dir := new(plane), t.TempDir()
		files := slices.Concat(p.add(from, 5), p.add(from, 5), p.add(from, 5), p.add(from, LargeFile), p.add(from, 5))
		delete(p.content, "blob1")
		p.content["blob3"][9]++
		placed, err := p.get(t, dir, files)
		if strings.Join(placed, " ") != "dir/blob0-0 dir/blob2-0 dir/blob4-0" || !strings.Contains(fmt.Sprint(err), "2 files could not") || parts(dir) != nil {
			t.Errorf("%v: placed %q, left %q: %v", from, placed, parts(dir), err)
		}
	}
}

func TestAPartIsNotTrusted(t *testing.T) {
	for name, plant := range map[string]func(part string) error{
		"wrong content": func(part string) error { return os.WriteFile(part, []byte("wrong"), 0o644) },
		"too long":      func(part string) error { return os.WriteFile(part, make([]byte, 2*LargeFile), 0o644) },
		"a link":        func(part string) error { return os.Symlink("mine", part) },
	} {
		p, dir := new(plane), t.TempDir()
		files := p.add(changes, LargeFile)
		if err := errors.Join(os.Mkdir(dir+"/dir", 0o755), os.WriteFile(dir+"/dir/mine", nil, 0o644), plant(dir+"/dir/"+tree.PartName(files[0].SHA256))); err != nil {
			t.Fatal(err)
		}
		placed, err := p.get(t, dir, files)
		if mine, _ := os.ReadFile(dir + "/dir/mine"); err != nil || len(placed) != 1 || len(mine) > 0 {
			t.Errorf("%s: placed %q, and wrote %d bytes to another file: %v", name, placed, len(mine), err)
		}
	}
}

func TestGivingUpSparesThePartOfAnotherDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, dir := &plane{cut: LargeFile, limit: 1}, t.TempDir()
		files := p.add(changes, 2*LargeFile)
		os.Mkdir(dir+"/dir", 0o755)
		other, err := os.Create(dir + "/dir/" + tree.PartName(files[0].SHA256))
		if err != nil || !tryLock(other) {
			t.Fatal("cannot lock a part:", err)
		}
		defer other.Close()
		_, err = p.get(t, dir, files)
		if content, _ := os.ReadFile(other.Name()); err == nil || len(content) > 0 || len(parts(dir)) != 1 {
			t.Errorf("the other part has %d bytes, among %q: %v", len(content), parts(dir), err)
		}
	})
}

func TestASmallFileIsCopiedUnlessTheCopyDiffers(t *testing.T) {
	p, dir := new(plane), t.TempDir()
	files := p.add(changes, 100, 3000)
	if _, err := p.get(t, dir, files); err != nil {
		t.Fatal(err)
	}
	again := slices.Clone(files)
	for i := range again {
		again[i].Copy, again[i].Name = files[i].Name, files[i].Name+".again"
	}
	requests := p.requests
	if placed, err := p.get(t, dir, again); err != nil || len(placed) != 2 || p.requests != requests {
		t.Errorf("placed %v with %d requests: %v", placed, p.requests-requests, err)
	}
	again[0].Copy, again[1].Copy = again[1].Copy, again[0].Copy
	if placed, err := p.get(t, dir, again); err != nil || len(placed) != 2 {
		t.Errorf("with other content in the copies, placed %v: %v", placed, err)
	}
}

// A killed transfer leaves its list unlocked. That of a running one is locked.
func TestOnlyTheLeftoversOfAKilledTransferAreRemoved(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	killed, running, resumable := randomName()[:idLength], randomName()[:idLength], "out/"+tree.PartName(randomName())
	part := func(id string) string { return "out/" + tree.PartName(id+randomName()[idLength:]) }
	stays := map[string]bool{part(killed): false, tree.PartName(killed + listSuffix): false, part(running): true, resumable: true}
	err = root.Mkdir("out", 0o700)
	for name := range stays {
		err = errors.Join(err, root.WriteFile(name, []byte("out"), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	defer (&transfer{dirs: &directories{root: root, id: running}, files: []File{{Dir: "out"}}}).announce()()
	removeLeftovers(root)
	for name, want := range stays {
		if _, err := root.Lstat(name); (err == nil) != want {
			t.Errorf("%s: %v; want it to stay: %t", name, err, want)
		}
	}
}
