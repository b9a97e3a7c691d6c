package journal

import (
	"bytes"
	"database/sql/driver"
	"encoding/binary"
	"flag"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// These tests simulate power loss by replaying a real process's recorded disk operations up to a random point. Data
// written before a file's last completed fsync survives. Any subset of the later writes, and of the sectors within a
// write, may be lost. The tests do not simulate lost directory entries or a disk that ignores fsync.

// diskOp is one disk operation, as recorded by the preloaded shim library.
type diskOp struct {
	op, file byte
	off      int64 // for an fsync, the calling thread; for an acknowledgment, the version
	data     []byte
}

func readLog(t *testing.T, path string) (ops []diskOp) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for len(b) >= 14 {
		n := 14 + int(binary.LittleEndian.Uint32(b[10:]))
		if n > len(b) {
			break
		}
		ops = append(ops, diskOp{b[0], b[1], int64(binary.LittleEndian.Uint64(b[2:])), b[14:n]})
		b = b[n:]
	}
	return ops
}

// image is the simulated on-disk state of a file.
type image struct {
	durable []byte
	pending []diskOp      // written and not yet synced
	syncing map[int64]int // by thread, the number of pending writes that its running fsync covers
}

func (m *image) do(o diskOp) {
	switch o.op {
	case 'W', 'T':
		m.pending = append(m.pending, o)
	case 'B':
		if m.syncing == nil {
			m.syncing = map[int64]int{}
		}
		m.syncing[o.off] = len(m.pending)
	case 'E':
		n := m.syncing[o.off]
		for _, p := range m.pending[:n] {
			m.durable = put(m.durable, p)
		}
		m.pending = slices.Clone(m.pending[n:])
		for thread := range m.syncing {
			m.syncing[thread] = max(0, m.syncing[thread]-n)
		}
	}
}

func put(b []byte, o diskOp) []byte {
	if o.op == 'T' {
		if o.off < int64(len(b)) {
			return b[:o.off]
		}
		return append(b, make([]byte, o.off-int64(len(b)))...)
	}
	if end := o.off + int64(len(o.data)); end > int64(len(b)) {
		b = append(b, make([]byte, end-int64(len(b)))...)
	}
	copy(b[o.off:], o.data)
	return b
}

// lose returns the file as a power cut now might leave it.
func (m *image) lose(rng *rand.Rand) []byte {
	b := slices.Clone(m.durable)
	fate := rng.IntN(4)
	for _, o := range m.pending {
		switch {
		case fate == 0, fate > 1 && rng.IntN(2) == 0:
			continue // this write is lost
		case fate == 3 && o.op == 'W':
			b = tear(b, o, rng)
		default:
			b = put(b, o)
		}
	}
	return b
}

// tear simulates a torn write: it applies a random subset of the write's sectors to b.
func tear(b []byte, o diskOp, rng *rand.Rand) []byte {
	const sector = 512
	for at := 0; at < len(o.data); {
		n := min(sector-int(o.off+int64(at))%sector, len(o.data)-at)
		if rng.IntN(4) > 0 {
			b = put(b, diskOp{'W', o.file, o.off + int64(at), o.data[at : at+n]})
		}
		at += n
	}
	return b
}

// recordedLoad runs a workload in a child process and returns its recorded disk operations.
func recordedLoad(t *testing.T, part string, env ...string) []diskOp {
	t.Helper()
	dir := leftovers.Memory(t)
	log := filepath.Join(dir, "log")
	if err := os.WriteFile(log, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	env = append(env, shim(t), "JOURNAL_TEST_PATH="+filepath.Join(dir, "journal.db"), "JOURNAL_TEST_JOBS=20",
		"JOURNAL_TEST_PREFIX=p", "ENTROPY_SHIM_LOG="+log)
	if out, err := child(t, part, env...).Output(); err != nil {
		t.Fatalf("child: %v: %s", err, out)
	}
	return readLog(t, log)
}

// cutPower replays the log up to random points. For each, it calls check with the path of the resulting disk image and
// the acknowledgments so far. It stops if check returns false.
func cutPower(t *testing.T, ops []diskOp, images int, seed uint64, check func(path string, acked map[string]int) bool) {
	t.Helper()
	rng := rand.New(rand.NewPCG(seed, 0))
	first := slices.IndexFunc(ops, func(o diskOp) bool { return o.op == 'A' })
	cuts := make([]int, images)
	for i := range cuts {
		cuts[i] = first + 1 + rng.IntN(len(ops)-first)
	}
	slices.Sort(cuts)
	files := map[byte]*image{'d': {}, 'w': {}}
	acked := map[string]int{}
	at := 0
	for _, cut := range cuts {
		for ; at < cut; at++ {
			if o := ops[at]; o.op == 'A' {
				acked[string(o.data)] = int(o.off)
			} else {
				files[o.file].do(o)
			}
		}
		path := filepath.Join(leftovers.Memory(t), "journal.db")
		for file, suffix := range map[byte]string{'d': "", 'w': "-wal"} {
			if err := os.WriteFile(path+suffix, files[file].lose(rng), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if !check(path, maps.Clone(acked)) {
			return
		}
		if err := os.RemoveAll(filepath.Dir(path)); err != nil {
			t.Fatal(err)
		}
	}
}

// The number of simulated power cuts and their random seed. make soak uses more cuts and a different seed.
var (
	images = flag.Int("images", testenv.Count(150, 800), "power cuts of the journal, and as many of the ledger")
	seed   = flag.Uint64("seed", 1, "of the first power cut")
)

// started is a sampling interval: one in this many images is opened as at control plane startup, and then verified. The
// others are opened directly with SQLite, which is faster and reads the same data.
const started = 50

// proves P-1, H-13
func TestPowerLossLosesNothingAcknowledged(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	ops := recordedLoad(t, "load")
	kinds := map[string]int{}
	for _, o := range ops {
		kinds[string([]byte{o.op, o.file})]++
	}
	if kinds["A\x00"] != 640 || kinds["Ew"] == 0 || kinds["Wd"] < 100 {
		t.Fatalf("the log does not show a load with checkpoints: %v", kinds)
	}
	n := 0
	cutPower(t, ops, *images, *seed, func(path string, acked map[string]int) bool {
		if n++; n%started == 0 {
			checkAcked(t, path, acked)
			verifiedFile(t, path)
			return true
		}
		there := readImage(t, path, "SELECT substr(n.name, 5), max(v.version) FROM event v JOIN entity n ON n.no = v.entity GROUP BY v.entity")
		for id, version := range acked {
			if there[id] < version {
				t.Fatalf("power cut %d: job %s has %d events of %d", n, id, there[id], version)
			}
		}
		return true
	})
}

// proves P-1: after a power cut, the ledger is intact and has every event that the inbox acknowledged.
func TestPowerLossOfTheLedger(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	n := 0
	cutPower(t, recordedLoad(t, "ledger"), *images, *seed, func(path string, acked map[string]int) bool {
		there := readImage(t, path, "SELECT rtrim(CAST(bodies AS TEXT) ->> 'id', 'x'), 1 FROM pack") // each call had one event
		n++
		for id := range acked {
			if there[id] == 0 {
				t.Fatalf("power cut %d: event %s is gone", n, id)
			}
		}
		return true
	})
}

// readImage opens a simulated post-crash file with SQLite, checks its integrity, and returns the results of a query.
func readImage(t *testing.T, path, query string) map[string]int {
	t.Helper()
	c, err := connect(path, modeWrite, "OFF")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if found, err := c.text(t.Context(), "PRAGMA quick_check(1)"); err != nil || found != "ok" {
		t.Fatalf("the file is damaged: %s, %v", found, err)
	}
	there := make(map[string]int)
	if err := c.each(t.Context(), query, nil, func(row []driver.Value) error {
		there[str(row[0])] = int(num(row[1]))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return there
}

// The power loss simulation can detect data loss: with synchronous=NORMAL, the driver's default, acknowledged events are lost.
//
// proves P-1
func TestPowerLossFindsTheDefaultSetting(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	ops := recordedLoad(t, "load", "JOURNAL_TEST_UNSAFE=1")
	lost, tried := 0, 0
	cutPower(t, ops, 200, 2, func(path string, acked map[string]int) bool {
		tried++
		if len(lostOf(t, path, acked)) > 0 {
			lost++
		}
		return lost == 0
	})
	if lost == 0 {
		t.Errorf("%d power cuts of a journal with synchronous=NORMAL lost nothing: this test would not find it", tried)
	}
	t.Logf("image %d lost acknowledged events", tried)
}

// proves P-1: the power loss simulation itself always keeps synced data, and sometimes drops unsynced data.
func TestThePlaybackDropsOnlyWhatWasNotSynced(t *testing.T) {
	t.Parallel()
	m := new(image)
	for _, o := range []diskOp{{'W', 'd', 0, []byte("safe")}, {'B', 'd', 7, nil}, {'W', 'd', 4, []byte("late")},
		{'B', 'd', 8, nil}, {'E', 'd', 7, nil}} {
		m.do(o)
	}
	seen := map[string]bool{}
	for seed := range uint64(100) {
		got := m.lose(rand.New(rand.NewPCG(seed, seed)))
		if !bytes.HasPrefix(got, []byte("safe")) {
			t.Fatalf("synced bytes were lost: %q", got)
		}
		seen[string(got)] = true
	}
	if !seen["safe"] || !seen["safelate"] {
		t.Errorf("fates seen: %v", seen)
	}
}
