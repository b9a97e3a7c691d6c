package cache

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAFullDiskEvictsBelowTheLimit(t *testing.T) {
	file := filepath.Join(t.TempDir(), strings.Repeat("a", 64))
	if err := os.WriteFile(file, []byte("idle"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Open(Config{Dir: filepath.Dir(file), Limit: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	for _, free := range []int64{diskReserve, diskReserve - 1} {
		c.free = func(string) (int64, error) { return free, nil }
		c.Trim()
		if _, err := os.Stat(file); (err == nil) != (free == diskReserve) {
			t.Errorf("with %d bytes free, the entry's error is %v", free, err)
		}
	}
}
