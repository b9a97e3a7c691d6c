package graphdb

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha512"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The npm package of Kuzu, an embedded graph database. Only the engine for this platform and its binding are unpacked.
const (
	kuzuPackage = "kuzu@0.11.3"
	kuzuSHA512  = "4+hD3Y+YMV3e0uiqTv1/GUal47D04l8qluw1WFWg8Nx3k7rLsHG1Pmq9WHIOlf1742svxQvTYQiuY6oS1qxAZA=="
)

// kuzu returns the engine's directory, downloading the engine with npm if it is not in the user's cache. If the engine
// is unavailable, it skips the test and reports what went unchecked.
func kuzu(t *testing.T) string {
	t.Helper()
	testenv.Program(t, "node")
	testenv.Program(t, "npm")
	arch := map[string]string{"amd64": "x64", "arm64": "arm64"}[runtime.GOARCH]
	if runtime.GOOS != "linux" || arch == "" {
		t.Skip("not checked: the embedded engine is not made for this platform, so the statements were not executed")
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = t.TempDir()
	}
	dir := filepath.Join(cache, "entropy-tests", strings.ReplaceAll(kuzuPackage, "@", "-")+"-"+arch)
	if _, err := os.Stat(filepath.Join(dir, "kuzujs.node")); err == nil {
		return dir
	}
	download := t.TempDir()
	ctx, done := context.WithTimeout(t.Context(), await.Within(4*time.Minute))
	defer done()
	cmd := exec.CommandContext(ctx, "npm", "pack", kuzuPackage, "--prefer-offline", "--ignore-scripts", "--silent")
	cmd.Dir = download
	if out, err := cmd.CombinedOutput(); err != nil {
		testenv.Missing(t, "npm could not get %s, so the statements were not executed: %v\n%.500s", kuzuPackage, err, out)
	}
	files, _ := filepath.Glob(filepath.Join(download, "*.tgz"))
	if len(files) != 1 {
		t.Fatalf("npm pack left %v", files)
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		t.Fatal(err)
	}
	unpacked, err := os.MkdirTemp(filepath.Dir(dir), "unpacking-*")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(unpacked)
	if err := unpack(files[0], unpacked, "package/prebuilt/kuzujs-linux-"+arch+".node"); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(unpacked, dir); err != nil && !errors.Is(err, os.ErrExist) {
		if _, there := os.Stat(dir); there != nil { // otherwise another process installed it first
			t.Fatal(err)
		}
	}
	return dir
}

// unpack verifies an npm package against its hash, and extracts the engine and its binding.
func unpack(file, dir, engine string) error {
	in, err := os.Open(file)
	if err != nil {
		return err
	}
	defer in.Close()
	sum := sha512.New()
	z, err := gzip.NewReader(io.TeeReader(in, sum))
	if err != nil {
		return err
	}
	archive := tar.NewReader(z)
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		name := filepath.Base(h.Name)
		switch {
		case h.Name == engine:
			name = "kuzujs.node"
		case filepath.Dir(h.Name) != "package/kuzu-source/tools/nodejs_api/src_js" || filepath.Ext(name) != ".js":
			continue
		}
		out, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		_, err = io.Copy(out, archive)
		if err := errors.Join(err, out.Close()); err != nil {
			return err
		}
	}
	if _, err := io.Copy(io.Discard, z); err != nil {
		return err
	}
	if _, err := io.Copy(sum, in); err != nil {
		return err
	}
	if got := base64.StdEncoding.EncodeToString(sum.Sum(nil)); got != kuzuSHA512 {
		return fmt.Errorf("%s has the SHA-512 %s, not %s", file, got, kuzuSHA512)
	}
	return nil
}

// holding is the nodes and edges stored in a database.
type holding struct {
	Nodes []map[string]any `json:"nodes"`
	Edges []map[string]any `json:"edges"`
}

// execute writes each graph in turn to the engine, using the production statements. It returns the database's contents
// after each write.
func execute(t *testing.T, graphs ...*Graph) []holding {
	t.Helper()
	dir := kuzu(t)
	script, err := filepath.Abs(filepath.Join("testdata", "kuzu.mjs"))
	if err != nil {
		t.Fatal(err)
	}
	var runs [][]statement
	for _, g := range graphs {
		runs = append(runs, plan(g))
	}
	in, err := json.Marshal(map[string]any{"module": filepath.Join(dir, "index.js"), "runs": runs})
	if err != nil {
		t.Fatal(err)
	}
	ctx, done := context.WithTimeout(t.Context(), await.Within(2*time.Minute))
	defer done()
	cmd := exec.CommandContext(ctx, "node", script)
	cmd.Stdin = bytes.NewReader(in)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%.3000s", err, stderr.String())
	}
	var held []holding
	if err := json.Unmarshal(out, &held); err != nil {
		t.Fatalf("%v\n%.500s", err, out)
	}
	return held
}

// wanted returns the expected contents of a database that stores g.
func wanted(g *Graph) holding {
	number := func(x *float64) any {
		if x == nil {
			return nil
		}
		return *x
	}
	var h holding
	for i := range g.Nodes {
		n := &g.Nodes[i]
		h.Nodes = append(h.Nodes, map[string]any{"id": identity(g.Kind, n), "kind": g.Kind, "role": n.Role, "step": n.Step,
			"count": n.Count, "share": n.Share, "entropy": n.Entropy, "median_ms": number(n.MedianMS)})
	}
	for i := range g.Edges {
		e := &g.Edges[i]
		row := map[string]any{"from_id": identity(g.Kind, &g.Nodes[e.From]), "to_id": identity(g.Kind, &g.Nodes[e.To]), "count": e.Count, "p": e.P, "bits": e.Bits,
			"gap_median_ms": number(e.MedianMS), "gap_p99_ms": number(e.P99MS), "changed_at": nil, "was": nil, "is_now": nil}
		if !e.ChangedAt.IsZero() {
			row["changed_at"], row["was"], row["is_now"] = e.ChangedAt.Format(time.RFC3339Nano), e.WasShare, e.IsNowShare
		}
		h.Edges = append(h.Edges, row)
	}
	h.sort()
	return h
}

func (h *holding) sort() {
	by := func(keys ...string) func(a, b map[string]any) int {
		return func(a, b map[string]any) int {
			for _, k := range keys {
				if c := strings.Compare(a[k].(string), b[k].(string)); c != 0 {
					return c
				}
			}
			return 0
		}
	}
	slices.SortFunc(h.Nodes, by("id"))
	slices.SortFunc(h.Edges, by("from_id", "to_id"))
}

func (h holding) plus(o holding) holding {
	all := holding{append(slices.Clone(h.Nodes), o.Nodes...), append(slices.Clone(h.Edges), o.Edges...)}
	all.sort()
	return all
}

// proves E-8: on a real engine, the production statements store exactly the graph and are idempotent. They remove stale
// nodes, edges and properties, and leave graphs of other kinds alone. A hostile name cannot inject Cypher.
func TestCypherIsExecuted(t *testing.T) {
	testenv.Release(t, "services")
	first := testGraph("order")
	other := testGraph("parcel")
	smaller := testGraph("order")
	smaller.At = first.At.Add(time.Minute)
	smaller.Nodes, smaller.Edges = smaller.Nodes[:3], smaller.Edges[:2]
	smaller.Nodes[1].MedianMS, smaller.Edges[0].MedianMS, smaller.Edges[0].ChangedAt, smaller.Edges[0].Count = nil, nil, time.Time{}, 77.5
	smaller.Edges[0].P99MS = nil
	held := execute(t, first, first, other, smaller, &Graph{Kind: "order", At: smaller.At.Add(time.Minute)})
	for i, want := range []holding{wanted(first), wanted(first), wanted(first).plus(wanted(other)), wanted(smaller).plus(wanted(other)), wanted(other)} {
		differ(t, i, held[i].Nodes, want.Nodes)
		differ(t, i, held[i].Edges, want.Edges)
	}
}

// differ reports the first row that differs from the expected one after the given write.
func differ(t *testing.T, write int, rows, want []map[string]any) {
	t.Helper()
	if len(rows) != len(want) {
		t.Errorf("after write %d: %d rows, not %d", write, len(rows), len(want))
		return
	}
	for i := range rows {
		if !reflect.DeepEqual(rows[i], want[i]) {
			t.Errorf("after write %d:\n%v\nnot\n%v", write, rows[i], want[i])
			return
		}
	}
}

// proves E-8: a graph with too many rows for one statement is stored completely.
func TestCypherInBatches(t *testing.T) {
	testenv.Release(t, "services")
	g := &Graph{Kind: "k", At: time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)}
	for i := range 2*batchRows + 1 {
		g.Nodes = append(g.Nodes, Node{Role: "step", Step: fmt.Sprintf("s%04d", i), Count: float64(i) + 0.5, Share: 0.5, Entropy: 0.5})
		if i > 0 {
			g.Edges = append(g.Edges, Edge{From: i - 1, To: i, Count: 1.5, P: 0.5, Bits: 1.5})
		}
	}
	for _, s := range plan(g) {
		if rows, ok := s.Params["rows"].([]any); ok && len(rows) > batchRows {
			t.Errorf("%d rows in one statement", len(rows))
		}
	}
	if held := execute(t, g); len(held[0].Nodes) != len(g.Nodes) || len(held[0].Edges) != len(g.Edges) {
		t.Errorf("%d nodes, %d edges", len(held[0].Nodes), len(held[0].Edges))
	}
}
