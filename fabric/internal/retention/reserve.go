package retention

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/internal/host/system"
)

const (
	// ReserveFile (in a data directory) reserves disk space for recovering from a full disk.
	ReserveFile = "reserve"
	maxReserve  = 64 << 20
	// reserveShares is the number of equal shares in which the reserved space is released. No recovery step gets them
	// all, because whatever filled the disk may use up the released space too.
	reserveShares = 16
	// lowDiskEvents is how many events a prune archives at a time when the disk is full. The batches are small because
	// the archive needs space too, and only deleting earlier batches frees it.
	lowDiskEvents = 5_000
)

// reserveUse describes a step in recovering from a full disk, in shares of the reserve file. The step needs "wants"
// shares of free space, and must leave "leaves" shares in the file for the other steps.
type reserveUse struct{ wants, leaves int64 }

var (
	forStart     = reserveUse{wants: 3, leaves: 2}
	forRetention = reserveUse{wants: 1, leaves: 0}
	forPrune     = reserveUse{wants: 6, leaves: 2}
	forNote      = reserveUse{wants: 1, leaves: 1}
)

// reserve is the reserve file of a data directory.
type reserve struct {
	mu  sync.Mutex
	dir string
	log *slog.Logger
}

// measure returns the free space, the size of a share and the size of the file, in bytes.
func (r *reserve) measure() (free, share, size int64, err error) {
	free, total, err := system.Disk(r.dir)
	if err != nil {
		return 0, 0, 0, err
	}
	if fi, err := os.Stat(filepath.Join(r.dir, ReserveFile)); err == nil {
		size = fi.Size()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return 0, 0, 0, err
	}
	return free, min(maxReserve, total/4) / reserveShares, size, nil
}

// release frees disk space by shrinking the reserve file, if less is free than use.wants. It reports whether space was low.
func (r *reserve) release(use reserveUse) (low bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	free, share, size, err := r.measure()
	missing := use.wants*share - free
	if n := min(missing, size-use.leaves*share); err == nil && n > 0 {
		r.log.Warn("the disk is full: releasing reserved space", "bytes", n, "left", size-n)
		err = os.Truncate(filepath.Join(r.dir, ReserveFile), size-n)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("cannot release reserved disk space", "error", err)
	}
	return missing > 0
}

// refill grows the reserve file back to its full size, unless that would leave less free space than the file takes.
func (r *reserve) refill() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	free, share, size, err := r.measure()
	full := share * reserveShares
	if err != nil || size >= full || free+size < 2*full {
		return err
	}
	f, err := os.OpenFile(filepath.Join(r.dir, ReserveFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(system.Allocate(f, full), f.Close())
}

// run refills the reserve now and every minute, until ctx ends.
func (r *reserve) run(ctx context.Context) {
	warned := false
	repeat(ctx, time.Minute, func() {
		if err := r.refill(); err != nil && !warned {
			r.log.Warn("cannot reserve disk space: if the disk fills up, free some by hand before you restart or prune", "error", err)
			warned = true
		}
	})
}

// MakeRoomToStart releases reserved space in a data directory if its disk is too full for a start.
func MakeRoomToStart(dir string, log *slog.Logger) { (&reserve{dir: dir, log: log}).release(forStart) }

// MakeRoomForPolicy releases reserved space if the disk is too full to record a new retention policy.
func (k *Keeper) MakeRoomForPolicy() { k.reserve.release(forRetention) }
