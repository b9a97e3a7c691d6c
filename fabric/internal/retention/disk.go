package retention

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/persistence"
)

const (
	// DiskFile in a data directory records the free space of its disk, hour by hour.
	DiskFile  = "disk.json"
	diskHours = 7 * 24
	// The status raises an alarm if the disk is predicted to fill up within soonFull.
	soonFull = 3 * 24 * time.Hour
)

// diskWatch tracks the free space on a data directory's disk over time.
type diskWatch struct {
	mu      sync.Mutex
	hours   []diskHour
	problem error // result of the last writability check
}

type diskHour struct {
	At   time.Time `json:"at"`
	Free int64     `json:"free"`
}

// run checks every minute that the directory is writable, and records the free space every hour,
// until ctx ends.
func (w *diskWatch) run(ctx context.Context, dir string, log *slog.Logger) {
	if hours, err := note.Read[[]diskHour](dir, DiskFile); err == nil && hours != nil {
		w.mu.Lock()
		w.hours = *hours
		w.mu.Unlock()
	}
	repeat(ctx, time.Minute, func() {
		if err := w.check(dir); err != nil {
			log.Error("cannot write to the data directory", "error", err)
		}
		if free, _, err := system.Disk(dir); err == nil && w.add(diskHour{time.Now().UTC(), free}) {
			_ = note.Write(dir, DiskFile, w.hours) // only this goroutine changes w.hours, and a full disk has its own alarm
		}
	})
}

// check tests that the directory is writable, and stores the result. It returns the error only if it differs from the
// previous one, so that a lasting problem is logged once.
func (w *diskWatch) check(dir string) error {
	err := persistence.Check(dir)
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.problem
	if w.problem = err; err == nil || before != nil && before.Error() == err.Error() {
		return nil
	}
	return err
}

// fewInodes is the fraction of free inodes below which an alarm is raised.
const fewInodes = 0.01

// DiskAlarms reports that the data directory cannot be written, or is running out of inodes.
func (k *Keeper) DiskAlarms() (all []entropy.Alarm, unwritable bool) {
	k.disk.mu.Lock()
	defer k.disk.mu.Unlock()
	if k.disk.problem != nil {
		e := entropy.AsError(k.disk.problem)
		return append(all, alarms.New(alarms.DiskUnwritable, "", "%s: %s", e.Message, e.Hint)), true
	}
	if free, total, err := system.Inodes(k.dir); err == nil && float64(free) < fewInodes*float64(total) {
		all = append(all, alarms.New(alarms.FewInodes, "", "the file system of %s has %d of %d inodes left, and each file needs one: "+
			"remove small files there, or keep less data (see entropy retention --help)", k.dir, free, total))
	}
	return all, false
}

// Disk returns the state of the data directory's disk, or nil if it is unknown, and an alarm if
// the disk will be full soon.
func (k *Keeper) Disk() (d *entropy.DiskStatus, filling []entropy.Alarm) {
	if d = k.disk.status(k.dir, time.Now()); d != nil && d.FullAt != nil && time.Until(*d.FullAt) < soonFull {
		filling = append(filling, alarms.New(alarms.DiskFilling, "", "the disk of the control plane will be full on %s UTC at the current rate: "+
			"free disk space, or keep less data (see entropy retention --help)", d.FullAt.Format(time.DateTime)))
	}
	return d, filling
}

// add records a measurement if an hour has passed, and reports whether it did.
func (w *diskWatch) add(h diskHour) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.hours); n > 0 && h.At.Sub(w.hours[n-1].At).Abs() < time.Hour {
		return false
	}
	w.hours = append(w.hours, h)
	w.hours = w.hours[max(0, len(w.hours)-diskHours):]
	return true
}

// status returns the free space and its trend.
func (w *diskWatch) status(dir string, now time.Time) *entropy.DiskStatus {
	free, total, err := system.Disk(dir)
	if err != nil {
		return nil
	}
	s := &entropy.DiskStatus{Free: free, Total: total}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.hours) == 0 {
		return s
	}
	first := w.hours[0]
	if over := now.Sub(first.At); over >= 12*time.Hour && first.Free > free { // a shorter period is too noisy for a daily rate
		s.PerDay = int64(float64(first.Free-free) * (24 * time.Hour).Hours() / over.Hours())
	}
	if days := float64(free) / float64(max(1, s.PerDay)); s.PerDay > 0 && days < 3650 {
		at := now.Add(time.Duration(days * 24 * float64(time.Hour))).UTC().Truncate(time.Hour)
		s.FullAt = &at
	}
	return s
}
