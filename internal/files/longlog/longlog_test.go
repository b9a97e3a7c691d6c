package longlog

import (
	"bytes"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// proves W-6: a log that exceeds its size limit keeps its beginning and its end. For any output and any write sizes, a
// read from any position returns the right bytes and their offset, and the files stay within the limit.
func TestRandomOutput(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 1))
		dir := t.TempDir()
		l := Log{Name: filepath.Join(dir, "out"), Limit: 8 + rng.Int64N(200)}
		whole := make([]byte, rng.IntN(500))
		for i := range whole {
			whole[i] = byte(rng.Uint32())
		}
		size, reader := int64(0), int64(0)
		for size < int64(len(whole)) {
			if rng.IntN(20) == 0 {
				to := min(int64(len(whole)), size+rng.Int64N(30))
				var err error
				if size, err = l.Skip(size, to); err != nil {
					t.Fatal(err)
				}
				continue
			}
			f, at, room, err := l.Writer(size)
			if err != nil || room < 1 {
				t.Fatalf("seed %d: room for %d bytes at %d, %v", seed, room, size, err)
			}
			n := min(room, 1+rng.Int64N(20), int64(len(whole))-size)
			if _, err := f.WriteAt(whole[size:size+n], at); err != nil {
				t.Fatal(err)
			}
			f.Close()
			size += n
			if got, err := l.Size(); got != size || err != nil {
				t.Fatalf("seed %d: size %d, want %d, %v", seed, got, size, err)
			}
			if rng.IntN(3) == 0 {
				reader = follow(t, l, whole, reader, 1+rng.IntN(50))
			}
		}
		for from := range int64(len(whole)) {
			follow(t, l, whole, from, 7)
		}
		if tail, err := l.Tail(int(l.Limit / 8)); err != nil || !bytes.HasSuffix(whole, tail) || len(tail) == 0 && len(whole) > 0 {
			t.Fatalf("seed %d: tail of %d bytes, %v", seed, len(tail), err)
		}
		if total := usage(t, dir); total > l.Limit {
			t.Fatalf("seed %d: %d bytes in files, at most %d are allowed", seed, total, l.Limit)
		}
	}
}

// follow reads one chunk, compares it with the complete output, and returns the next offset.
func follow(t *testing.T, l Log, whole []byte, offset int64, most int) int64 {
	t.Helper()
	p := make([]byte, most)
	n, from, err := l.ReadAt(p, offset)
	if err != nil || from < offset || !bytes.Equal(p[:n], whole[from:from+int64(n)]) {
		t.Fatalf("%d bytes from %d, asked for %d: %v", n, from, offset, err)
	}
	if size, err := l.Size(); err != nil || n == 0 && from < size {
		t.Fatalf("nothing at %d of %d: %v", offset, size, err)
	}
	return from + int64(n)
}

func usage(t *testing.T, dir string) (total int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		fi, err := e.Info()
		total += fi.Size()
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return total
}

// proves W-6: the offset at which a log's retained tail begins depends only on the total size of the output. A copy
// that is written piece by piece therefore keeps the same bytes. Output within the limit is kept in full.
func TestKept(t *testing.T) {
	t.Parallel()
	l := Log{Limit: 80} // keeps the first 40 bytes, and stores the tail in parts of 10 bytes
	for size, want := range map[int64]int64{0: 40, 80: 40, 81: 50, 90: 50, 91: 60, 1000: 960} {
		if got := l.Kept(size); got != want {
			t.Errorf("of %d bytes the end is kept from %d, want %d", size, got, want)
		}
	}
}

// The copy of a log with a lower limit keeps the same beginning and end, and no more.
func TestCopyOfAShortLog(t *testing.T) {
	t.Parallel()
	l, size := Log{Name: filepath.Join(t.TempDir(), "out"), Limit: DefaultLimit}, int64(ShortLimit/2)
	write := func(at int64) {
		f, at, _, err := l.Writer(at)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt([]byte("x"), at); err != nil {
			t.Fatal(err)
		}
	}
	write(0)
	if err := os.Truncate(l.Name, size); err != nil {
		t.Fatal(err)
	}
	for to := int64(ShortLimit); to < 2*DefaultLimit; to += to / 2 {
		if got, err := l.Skip(size, to); got != to || err != nil {
			t.Fatalf("skipped from %d to %d, want %d: %v", size, got, to, err)
		}
		write(to)
		size = to + 1
		n, from, err := l.ReadAt(make([]byte, 2), to)
		if list, _ := l.list(); n != 1 || from != to || err != nil || len(list) != 1 {
			t.Fatalf("at %d: read %d bytes from %d, %v; parts %v", to, n, from, err, list)
		}
	}
}
