package snapshot

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// NFS shows another host's edit only when the file is opened, so no stamp may come from stat alone.
func TestListingOpensEachFile(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, map[string]string{"job.sh": "echo old"})
	events, err := syscall.InotifyInit1(syscall.IN_NONBLOCK | syscall.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(events)
	if _, err := syscall.InotifyAddWatch(events, dir, syscall.IN_OPEN); err != nil {
		t.Fatal(err)
	}
	if _, err := Input(t.Context(), dir, Options{}); err != nil {
		t.Fatal(err)
	}
	text := make([]byte, 4096)
	if _, err := syscall.Read(events, text); err != nil || !bytes.Contains(text, []byte("job.sh")) {
		t.Errorf("job.sh was not opened: %v", err)
	}
}

func TestHashFileDistrustsOldAttributes(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, map[string]string{"job.sh": "echo old"})
	local := filepath.Join(dir, "job.sh")
	old, err := os.Stat(local)
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir, map[string]string{"job.sh": "echo corrected"})
	if sum, err := HashFile(t.Context(), local, old, t.TempDir()); err != nil || sum != tree.Sum([]byte("echo corrected")) {
		t.Errorf("got %s, %v", sum, err)
	}
}
