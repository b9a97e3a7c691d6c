package artifact

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// These tests simulate power loss by replaying a store's recorded disk operations up to a random point. Synced file
// contents and synced directory entries survive. Any part of the unsynced data may be lost.

// The number of simulated power cuts and their random seed. make soak uses more cuts and a different seed.
var (
	images = flag.Int("images", 250, "power cuts of the store")
	seed   = flag.Uint64("seed", 1, "of the first power cut")
)

// step is one recorded disk operation, or an acknowledgment to a caller.
type step struct {
	op         byte // 'W' written, 'S' synced, 'R' renamed, 'C' committed by SQLite, 'A' acknowledged
	path, from string
	at         int64 // the offset of a write, or the size of an acknowledged log
	data       []byte
}

// recording returns a disk that passes each of its operations to note.
func recording(note func(step)) *disk {
	real := realDisk()
	return serial(&disk{
		write: func(f *os.File, p []byte, at int64) (int, error) {
			note(step{op: 'W', path: f.Name(), at: at, data: slices.Clone(p)})
			return real.write(f, p, at)
		},
		sync: func(f *os.File) error {
			err := real.sync(f)
			note(step{op: 'S', path: f.Name()})
			return err
		},
		rename: func(from, to string) error {
			note(step{op: 'R', from: from, path: to})
			return real.rename(from, to)
		},
	})
}

// content is a file's data, independent of its name, like an inode.
type content struct{ synced, written []byte }

// name is a change in a directory that was not synced yet.
type name struct {
	from, to string // from is "" for a new file
	file     *content
}

// platter is the state of a simulated disk.
type platter struct {
	now, synced map[string]*content // by path
	names       []name
}

func (d *platter) do(s step) {
	switch s.op {
	case 'W':
		f := d.now[s.path]
		if f == nil {
			f = new(content)
			d.now[s.path], d.names = f, append(d.names, name{"", s.path, f})
		}
		if end := int(s.at) + len(s.data); end > len(f.written) {
			f.written = append(f.written, make([]byte, end-len(f.written))...)
		}
		copy(f.written[s.at:], s.data)
	case 'C':
		d.synced[s.path] = &content{synced: s.data, written: s.data}
	case 'R':
		f := d.now[s.from]
		delete(d.now, s.from)
		d.now[s.path], d.names = f, append(d.names, name{s.from, s.path, f})
	case 'S':
		if f := d.now[s.path]; f != nil {
			f.synced = slices.Clone(f.written)
			return
		}
		d.names = slices.DeleteFunc(d.names, func(n name) bool {
			if filepath.Dir(n.to) != s.path {
				return false
			}
			n.change(d.synced)
			return true
		})
	}
}

func (n name) change(files map[string]*content) {
	delete(files, n.from)
	files[n.to] = n.file
}

// lose simulates a power cut: it writes one random possible post-crash state of the directory root to the destination
// directory.
func (d *platter) lose(r *rand.Rand, root, to string) error {
	files := maps.Clone(d.synced)
	for _, n := range d.names {
		if r.IntN(2) == 0 {
			n.change(files)
		}
	}
	for path, f := range files {
		rel, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		path = filepath.Join(to, rel)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(path, f.lose(r), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// lose returns the file's content after a power cut: the synced bytes, and a random subset of the unsynced sectors.
func (f *content) lose(r *rand.Rand) []byte {
	if bytes.Equal(f.synced, f.written) || r.IntN(3) == 0 {
		return f.synced
	}
	const sector = 512
	left := make([]byte, r.IntN(len(f.written)+1))
	copy(left, f.synced)
	for at := 0; at < len(left); at += sector {
		if r.IntN(2) == 0 {
			copy(left[at:min(at+sector, len(left))], f.written[at:])
		}
	}
	return slices.Concat(left, f.synced[min(len(left), len(f.synced)):])
}

// proves P-1, H-13: after a power cut at any moment, the store has everything that it acknowledged, and no visible file is torn.
func TestPowerLoss(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	root := filepath.Join(t.TempDir(), "store")
	var steps []step
	s := reopen(t, Config{Dir: root}, recording(func(s step) { steps = append(steps, s) }))
	r := rand.New(rand.NewPCG(*seed, 0))
	for i := range 25 {
		put, left := noise(uint64(2*i), 1+r.IntN(9000)), noise(uint64(2*i+1), 2+r.IntN(9000))
		if err := s.Put(t.Context(), sumOf(put), int64(len(put)), bytes.NewReader(put)); err != nil {
			t.Fatal(err)
		}
		steps = append(steps, step{op: 'A', path: sumOf(put)})
		id, half := entropy.AssignmentID(fmt.Sprint("a", i)), len(left)/2
		_, err := s.AppendLog(id, "stdout", 0, left)
		for n, piece := range [][]byte{left[:half], left[half:]} { // two pieces, as over an unreliable connection
			if err == nil {
				_, err = s.Stage(t.Context(), id, sumOf(left), int64(len(left)), int64(n*half), bytes.NewReader(piece))
			}
		}
		missing, perr := s.Publish(t.Context(), id, []entropy.Artifact{artifactOf("left", left)})
		if err != nil || perr != nil || len(missing) > 0 {
			t.Fatal(err, perr, missing)
		}
		steps = append(steps, step{op: 'A', path: sumOf(left)}, step{op: 'A', from: string(id), at: int64(len(left))})
	}
	for i := range 10 {
		putWholeLogs(t, s, i, func(s step) { steps = append(steps, s) })
	}
	s.Close()

	if lost := cutPower(t, root, steps, *images); lost != "" {
		t.Error(lost)
	}
	for what, forgets := range map[string]func(step) bool{
		"the bytes of files":       func(s step) bool { return s.op == 'S' && filepath.Base(filepath.Dir(s.path)) == tempDir },
		"the names in directories": func(s step) bool { return s.op == 'S' && filepath.Base(filepath.Dir(s.path)) == blobDir },
	} {
		if cutPower(t, root, slices.DeleteFunc(slices.Clone(steps), forgets), 50) == "" {
			t.Errorf("a store that does not sync %s loses nothing: this test would not find it", what)
		}
	}
}

// putWholeLogs stores complete logs, as when they arrive with their jobs' completions. Part of one log is streamed
// first. SQLite's writes are recorded as a single synced write, because the journal's power loss test covers them in
// detail.
func putWholeLogs(t *testing.T, s *Store, n int, note func(step)) {
	t.Helper()
	data := noise(uint64(100+n), 3000)
	whole, streamed := entropy.AssignmentID(fmt.Sprint("whole", n)), entropy.AssignmentID(fmt.Sprint("streamed", n))
	_, err := s.AppendLog(streamed, "stdout", 0, data[:700])
	if err := errors.Join(err, s.PutLogs(map[entropy.AssignmentID]*jobs.Attachment{whole: {Stdout: data}, streamed: {Stdout: data}})); err != nil {
		t.Fatal(err)
	}
	var synchronous int
	if err := s.packed.db.QueryRow("PRAGMA synchronous").Scan(&synchronous); err != nil || synchronous != 2 {
		t.Fatalf("commits are not flushed: synchronous is %d, %v", synchronous, err)
	}
	for _, path := range []string{s.packed.path, s.packed.path + "-wal"} {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		note(step{op: 'C', path: path, data: content})
	}
	note(step{op: 'A', from: string(whole), at: int64(len(data))})
	note(step{op: 'A', from: string(streamed), at: int64(len(data))})
}

// cutPower replays steps up to random points. It describes the first data loss that it finds, or returns "".
func cutPower(t *testing.T, root string, steps []step, images int) (lost string) {
	t.Helper()
	r := rand.New(rand.NewPCG(*seed, 1))
	cuts := make([]int, images)
	for i := range cuts {
		cuts[i] = r.IntN(len(steps) + 1)
	}
	slices.Sort(cuts)
	d, done := &platter{now: map[string]*content{}, synced: map[string]*content{}}, 0
	var acked []step
	for i := 0; i < len(cuts) && lost == ""; i++ {
		for ; done < cuts[i]; done++ {
			if steps[done].op == 'A' {
				acked = append(acked, steps[done])
			} else {
				d.do(steps[done])
			}
		}
		image := filepath.Join(leftovers.Memory(t), "store")
		if err := d.lose(r, root, image); err != nil {
			t.Fatal(err)
		}
		if lost = lostOf(t, image, acked); lost != "" {
			lost = fmt.Sprintf("power cut after step %d: %s", cuts[i], lost)
		}
		if err := os.RemoveAll(filepath.Dir(image)); err != nil {
			t.Fatal(err)
		}
	}
	return lost
}

// lostOf says what is missing or damaged in a store after a power cut.
func lostOf(t *testing.T, dir string, acked []step) string {
	t.Helper()
	s := reopen(t, Config{Dir: dir}, realDisk())
	defer s.Close()
	if _, bad, err := s.Verify(t.Context()); len(bad) > 0 || err != nil {
		return fmt.Sprintf("there and damaged: %v, %v", bad, err)
	}
	for _, a := range acked {
		switch {
		case a.from == "" && !s.Has(a.path):
			return "content " + a.path + " is gone"
		case a.from != "" && s.LogSize(entropy.AssignmentID(a.from), "stdout") < a.at:
			return "the output of " + a.from + " is gone"
		}
	}
	return ""
}
