package backup

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
)

// proves P-4 (upgrades): Result is comparable, as it was in the release at commit 38b9197, and its JSON is flat.
func TestResultIsComparable(t *testing.T) {
	t.Parallel()
	r := Result{Findings: &Findings{Warnings: []string{"w"}}}
	if b, err := json.Marshal(r); err != nil || r == (Result{}) || !strings.HasSuffix(string(b), `"location_id":"","warnings":["w"]}`) {
		t.Errorf("%s, %v", b, err)
	}
}

// proves P-4: a backup removes unreferenced blobs only if Config.Keep limits the number of backups.
func TestUnlistedPiecesStay(t *testing.T) {
	t.Parallel()
	dir, place, piece := dataDir(t), t.TempDir(), blobName(hashOf(nil))
	write(t, place, piece, "of a backup that is still running")
	for _, keep := range []int{0, 5} {
		take(t, dir, place, keep)
		if _, err := directory(place).get(t.Context(), piece); (err == nil) != (keep == 0) {
			t.Errorf("keep %d: %v", keep, err)
		}
	}
}

// watched is a target that calls a function before each read and removal.
type watched struct {
	target
	before func(call, name string)
}

func (w watched) get(ctx context.Context, name string) ([]byte, error) {
	w.before("get", name)
	return w.target.get(ctx, name)
}

func (w watched) remove(ctx context.Context, name string) error {
	w.before("remove", name)
	return w.target.remove(ctx, name)
}

// proves P-4: a backup that is interrupted after it has removed older ones is a success.
func TestInterruptedSweep(t *testing.T) {
	t.Parallel()
	conf := Config{Dir: dataDir(t), Journal: journalFile, Place: t.TempDir(), Keep: 1, Now: time.Now}
	r := Result{Info: take(t, conf.Dir, conf.Place, 0).Info, Findings: new(Findings)}
	write(t, conf.Place, blobName(hashOf(nil)), "unlisted")
	s, err := Location{Place: conf.Place}.connect()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	to := watched{s.raw, func(call, name string) {
		if call == "remove" && below(name, blobFolder) {
			cancel()
		}
	}}
	err = withLock(ctx, s, lineage{}, time.Now, func(ctx context.Context, l *lock) error { return takeAndPrune(ctx, &conf, to, l, &r) })
	if err != nil || !r.Verified || r.Removed != 1 || len(r.Warnings) != 1 {
		t.Errorf("%+v, %q, %v", r, r.Warnings, err)
	}
}

// proves P-4: of two contenders that see each other, the one with the lower ID gets the lock.
func TestLockTie(t *testing.T) {
	t.Parallel()
	for id, want := range map[string]error{"0": ErrLocked, "~": nil} { // these IDs sort before and after all real ones
		place, looks := directory(t.TempDir()), 0
		rival, _ := json.Marshal(holder{Host: "elsewhere", ID: id, At: time.Now(), Waiting: true})
		write(t, string(place), "lock/rival", string(rival))
		s := &storage{raw: watched{place, func(_, name string) {
			if looks++; name == "lock/rival" && looks == 5 { // the rival is slow to yield
				_ = place.remove(t.Context(), name)
			}
		}}}
		if err := withLock(t.Context(), s, lineage{}, time.Now, func(ctx context.Context, l *lock) error { return l.confirm(ctx) }); !errors.Is(err, want) {
			t.Errorf("against %s: %v, want %v", id, err, want)
		}
	}
}

// proves P-4: a canceled backup does not resolve the location's path or continue hashing.
func TestCanceledBackupStops(t *testing.T) {
	t.Parallel()
	dir, content := t.TempDir(), strings.Repeat("x", filePiece+1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, want := range []error{nil, context.Canceled} {
		if bad, err := hashMismatch(ctx, artifactFolder+"/"+hashOf([]byte(content)), strings.NewReader(content), int64(len(content))); bad || !errors.Is(err, want) {
			t.Errorf("rotten: %v, %v; want %v", bad, err, want)
		}
		cancel()
	}
	if _, err := Take(ctx, Config{Dir: dir, Place: dir}); !errors.Is(err, context.Canceled) {
		t.Errorf("the paths were checked: %v", err)
	}
}
