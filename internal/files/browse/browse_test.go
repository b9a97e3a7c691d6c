package browse

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// plane serves blobs by hash or artifact name. Only ann may read changes.
type plane struct {
	entropy.Service
	blobs    map[string][]byte
	requests int
}

func (p *plane) ArchiveArtifacts(ctx context.Context, q entropy.ArtifactQuery) (io.ReadCloser, error) {
	p.requests++
	content, ok := p.blobs[q.Names[0]]
	if q.Changes && core.PrincipalFrom(ctx).Name != "ann" {
		return nil, entropy.Errorf(entropy.CodeForbidden, "only the owner")
	} else if !ok {
		return nil, entropy.Errorf(entropy.CodeNotFound, "gone")
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err := w.WriteHeader(&tar.Header{Name: q.Names[0], Size: int64(len(content)) - q.Offset})
	if err == nil {
		_, err = w.Write(content[q.Offset:])
	}
	return io.NopCloser(&b), err
}

// wrote returns a job with the artifact "model", and with changes in one pack. The content of each is its path.
func wrote(t *testing.T, paths ...string) (*plane, *entropy.Job) {
	t.Helper()
	pack := []byte(strings.Join(paths, ""))
	blobs := []tree.Blob{{SHA256: tree.Sum(pack), Size: int64(len(pack))}}
	var s shipped.State
	var offset int64
	for _, name := range paths {
		e := tree.Entry{Kind: tree.File, Path: name, Size: int64(len(name)), SHA256: tree.Sum([]byte(name)), Offset: offset}
		s.Entries, offset = append(s.Entries, shipped.FromTree(&e, blobs)), offset+e.Size
	}
	manifest, state, err := s.EncodeTree()
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	d := jobs.FileDelivery{Changes: &entropy.Tree{SHA256: tree.Sum(manifest), Files: len(paths)}}
	j := &entropy.Job{ID: "j", Number: 7, State: entropy.Succeeded, Spec: entropy.JobSpec{Project: new(entropy.Tree)},
		Artifacts: []entropy.Artifact{{Name: "model", Size: 7, SHA256: tree.Sum([]byte("weights"))}},
		Attempts:  []entropy.Attempt{{Number: 1, EndedAt: &now, Deliveries: []jobs.FileDelivery{d}}}}
	return &plane{blobs: map[string][]byte{"model": []byte("weights"), tree.Sum(pack): pack, tree.Sum(manifest): manifest, tree.Sum(state): state}}, j
}

func as(t *testing.T, name string) context.Context {
	t.Helper()
	return core.WithPrincipal(t.Context(), core.Principal{Role: core.RolePerson, Name: name})
}

func list(ctx context.Context, t *testing.T, b *Browser, j *entropy.Job, q Query) (l FileList, paths string) {
	t.Helper()
	l, err := b.List(ctx, j, q)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range l.Entries {
		paths += " " + e.Path
	}
	return l, strings.TrimSpace(paths)
}

func read(ctx context.Context, b *Browser, j *entropy.Job, path string) string {
	content, _, err := b.Open(ctx, j, path)
	if err != nil {
		return err.Error()
	}
	defer content.Close()
	text, _ := io.ReadAll(content) // the caller compares it
	return string(text)
}

func TestQueries(t *testing.T) {
	p, j := wrote(t, "out/s-10.png", "out/s-9.png", "out/deep/A.txt", "out.txt", "z.SVG", "model", "c-0.1", "c-0.05")
	b, ann := &Browser{Service: p}, as(t, "ann")
	for q, want := range map[Query]string{
		{}:                        "job-7.files out c-0.05 c-0.1 model out.txt z.SVG",
		{Skip: 6}:                 "z.SVG",
		{Skip: 60}:                "",
		{Dir: "out"}:              "out/deep out/s-9.png out/s-10.png",
		{Dir: "ou"}:               "",
		{Dir: "out", Search: "a"}: "out/deep/A.txt",
		{Images: true}:            "z.SVG out/s-9.png out/s-10.png",
	} {
		if _, got := list(ann, t, b, j, q); got != want {
			t.Errorf("%+v: %s", q, got)
		}
	}
	if l, _ := list(ann, t, b, j, Query{}); l.Entries[1] != (FileEntry{Path: "out", Files: 3, Size: 37}) || l.Files != 9 {
		t.Errorf("%+v", l)
	}
	for path, want := range map[string]string{"out/s-9.png": "out/s-9.png", "model": "model", "job-7.files/model": "weights"} {
		if got := read(ann, b, j, path); got != want {
			t.Errorf("%s has %q", path, got)
		}
	}
}

// proves S-1: a list that is kept for the owner reaches nobody else.
func TestALongListIsReadOnceForEachCaller(t *testing.T) {
	var paths []string
	for i := range 10_000 {
		paths = append(paths, fmt.Sprintf("out/%d", i))
	}
	p, j := wrote(t, paths...)
	b, ann, eve := &Browser{Service: p}, as(t, "ann"), as(t, "eve")
	list(ann, t, b, j, Query{})
	p.requests = 0
	l, _ := list(ann, t, b, j, Query{Dir: "out", Skip: 9000})
	if got := read(ann, b, j, "out/77"); got != "out/77" || len(l.Entries) != pageSize || l.Entries[0].Path != "out/9000" || p.requests != 1 {
		t.Errorf("%q, %d entries, %d requests", got, len(l.Entries), p.requests)
	}
	if l, got := list(eve, t, b, j, Query{}); got != "model" || !l.Hidden || l.Files != 1 {
		t.Errorf("another user sees %+v", l)
	}
	if known, unknown := read(eve, b, j, "out/77"), read(eve, b, j, "out/zz"); strings.ReplaceAll(known, "77", "zz") != unknown {
		t.Errorf("another user can tell which files exist: %s; %s", known, unknown)
	}
}

func TestFilesThatAreGone(t *testing.T) {
	p, j := wrote(t, "a")
	clear(p.blobs)
	says := func(want ...string) {
		t.Helper()
		if l, got := list(as(t, "ann"), t, &Browser{Service: p}, j, Query{}); got != "" || !slices.Equal(l.Missing, want) {
			t.Errorf("%+v", l)
		}
	}
	const pruned = "its artifacts were pruned under the retention rules"
	says("its changes were pruned, or are missing on the control plane", pruned)
	past := time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	j.FilesDeletedAt = &past
	says("its files were deleted at 2020-01-02T03:04:05Z")
}
