package runas

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// proves S-4: inside Do, files are opened with only the account's permissions. Afterward the worker's permissions apply again.
func TestDo(t *testing.T) {
	testenv.Root(t, "take another account's rights")
	dir, err := os.MkdirTemp("/tmp", "runas")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	file := func(name string, mode os.FileMode, uid, gid int) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, nil, mode); err != nil {
			t.Fatal(err)
		}
		if err := os.Chown(path, uid, gid); err != nil {
			t.Fatal(err)
		}
		return path
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	a := Account{UID: 61200, GID: 61201, Groups: []int{61202}}
	for path, may := range map[string]bool{
		file("user", 0o600, 61200, 0): true, file("group", 0o040, 0, 61201): true, file("other group", 0o040, 0, 61202): true, file("all", 0o604, 0, 0): true,
		file("root", 0o600, 0, 0): false, file("root's group", 0o640, 0, 0): false, file("another", 0o600, 61203, 61203): false,
	} {
		err := a.Do(func() error {
			f, err := os.Open(path)
			if err == nil {
				f.Close()
			}
			return err
		})
		if (err == nil) != may {
			t.Errorf("%s: %v", path, err)
		}
		if _, err := os.ReadFile(path); err != nil {
			t.Fatalf("afterwards: %v", err)
		}
	}
}

// proves S-4: a UID is never lent to two jobs at once, even by different workers. A UID that belongs to an existing
// account is never lent. A returned UID is reused last.
func TestPool(t *testing.T) {
	testenv.Root(t, "lock the pool of accounts")
	defer func(was string) { lockFile = was }(lockFile)
	lockFile = filepath.Join(t.TempDir(), "users")
	taken := func(ids []int) map[int]bool {
		m := map[int]bool{}
		for _, id := range ids {
			m[id] = id%2 == 0
		}
		return m
	}
	pools := []*Pool{{Taken: taken}, {Taken: taken}}
	lent := map[int]bool{}
	var last int
	for i := range 300 {
		id, err := pools[i%2].Lend()
		if err != nil || lent[id] || id%2 == 0 {
			t.Fatalf("user %d: %v", id, err)
		}
		lent[id], last = true, id
	}
	pools[1].Return(last)
	if id, err := pools[1].Lend(); err != nil || id == last {
		t.Errorf("user %d is lent again at once, %v", id, err)
	}
	pools[0].first, pools[0].last, pools[0].next = last, last, last
	if id, err := pools[0].Lend(); err != nil || id != last {
		t.Errorf("what the other has given back: %d, %v", id, err)
	}
	if _, err := pools[0].Lend(); err != ErrNone {
		t.Errorf("nobody is left: %v", err)
	}
}

// In a container, the usable UIDs are the contiguous mapped range that starts at 0.
func TestMapped(t *testing.T) {
	for text, want := range map[string]int{"         0          0 4294967295\n": 4294967294, "0 100000 65536\n": 65535, "0 1000 1\n": 0, "0 1000 1\n1 100000 65536\n": 65536, "": -1} {
		if got := mapped(text); got != want {
			t.Errorf("%q: %d, want %d", text, got, want)
		}
	}
}

// IsPerson is true for regular users, and false for system and per-job accounts.
func TestIsPerson(t *testing.T) {
	for uid, want := range map[int]bool{0: false, 33: false, 999: false, 1000: true, 61183: true, 61184: false, 65519: false, 65534: false, 100_000: true} {
		if a := (Account{UID: uid, GID: 100}); a.IsPerson() != want {
			t.Errorf("user %d: %t", uid, !want)
		}
	}
}
