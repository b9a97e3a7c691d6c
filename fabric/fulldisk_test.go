package fabric_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/artifact"
)

// smallDisk mounts a tmpfs. It returns the directory, and a function that fills the file system until only the given
// number of bytes is free.
func smallDisk(t *testing.T) (dir string, fill func(leave int64)) {
	testenv.Root(t, "mount a file system")
	dir = t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=64m"); err != nil {
		testenv.Missing(t, "cannot mount a tmpfs: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir, func(leave int64) {
		f, err := os.OpenFile(filepath.Join(dir, "filler"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		for zeros := make([]byte, 1<<20); err == nil; {
			_, err = f.Write(zeros)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		fi, err := f.Stat()
		if err == nil {
			err = f.Truncate(max(0, fi.Size()-leave))
		}
		if err = errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// proves P-4 (retention): the control plane starts, changes its retention and prunes on a disk
// that something else fills up again before each step.
func TestPruneOnAFullDisk(t *testing.T) {
	t.Parallel()
	disk, fill := smallDisk(t)
	m := newModel(t, 1, filepath.Join(disk, "data"), "")
	m.putRule(service.RetentionRule{})
	for range 10 {
		m.submit()
	}
	m.settle(70)
	await.Until(t, "the reserve exists", func() bool {
		fi, err := os.Stat(filepath.Join(m.dir, fabric.ReserveFile))
		return err == nil && fi.Size() > 0
	})
	m.stop()
	fill(0)
	m.start()
	fill(0)
	m.putRule(service.RetentionRule{Jobs: entropy.Duration(10 * oneDay)})
	fill(0)
	m.expire(20 * oneDay)
	await.Until(t, "all jobs are pruned", func() bool { // a prune keeps the events that the bus or the ledger still lacks
		_, err := fabric.PruneAt(t.Context(), m.control, time.Now().Add(20*oneDay), false)
		m.must(err)
		m.check(m.control, m.jobs)
		return len(m.jobs) == 0
	})
}

// On a full disk, a prune may use reserved space, but only if it has something to remove. Otherwise it must still be
// able to open the database of job output, with no free space.
func TestOutputsOpenBeforeTheDiskFills(t *testing.T) {
	t.Parallel()
	disk, fill := smallDisk(t)
	for _, restarted := range []bool{false, true} {
		s, err := artifact.Open(artifact.Config{Dir: filepath.Join(disk, "store")})
		if err != nil {
			t.Fatal(err)
		}
		if restarted {
			fill(0)
		}
		if err := errors.Join(s.ShrinkLogs(t.Context()), s.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// proves P-4 (backups): no successful backup is lost when the backup location fills up.
func TestModelWithAFullLocation(t *testing.T) {
	t.Parallel()
	disk, fill := smallDisk(t)
	m := newModel(t, *modelSeed, filepath.Join(t.TempDir(), "data"), filepath.Join(disk, "backups"))
	m.submit()
	m.startBackups(t.Context())()
	for _, leave := range []int64{0, 8 << 10, 32 << 10, 8 << 20} {
		m.submit()
		fill(leave)
		m.startBackups(t.Context())()
		m.checkBackups()
	}
	if len(m.backups) < 2 {
		t.Error("no backup succeeded once there was space again")
	}
}
