package retention

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/persistence"
)

const (
	// DiskFile in a data directory records the free space of its disk, hour by hour.
	DiskFile = "disk.json"
	// StoreDiskFile does the same for the file store, if it has its own volume.
	StoreDiskFile = "disk-store.json"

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

// watchDisks checks every minute that the data directory is writable, and records the free space every hour, until ctx ends.
func (k *Keeper) watchDisks(ctx context.Context) {
	k.disk.load(k.dir, DiskFile)
	k.files.load(k.dir, StoreDiskFile)
	repeat(ctx, time.Minute, func() {
		if err := k.disk.check(k.dir); err != nil {
			k.log.Error("cannot write to the data directory", "error", err)
		}
		k.disk.record(k.dir, k.dir, DiskFile)
		if volume := k.volume(); volume != "" {
			k.files.record(volume, k.dir, StoreDiskFile)
		}
	})
}

// volume returns the file store's directory if it has its own volume, and otherwise "".
func (k *Keeper) volume() string {
	if !datadir.HasVolume(k.dir) {
		return ""
	}
	return filepath.Join(k.dir, datadir.Store)
}

func (w *diskWatch) load(dir, file string) {
	if hours, err := note.Read[[]diskHour](dir, file); err == nil && hours != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.hours = *hours
	}
}

// record measures the disk that holds path, and saves the history in a file of dir once an hour.
func (w *diskWatch) record(path, dir, file string) {
	if free, _, err := system.Disk(path); err == nil && w.add(diskHour{time.Now().UTC(), free}) {
		_ = note.Write(dir, file, w.hours) // only this goroutine changes w.hours, and a full disk has its own alarm
	}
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
func (k *Keeper) DiskAlarms() (all []service.Alarm, unwritable bool) {
	k.disk.mu.Lock()
	defer k.disk.mu.Unlock()
	if k.disk.problem != nil {
		e := entropy.AsError(k.disk.problem)
		return append(all, alarms.New(alarms.DiskUnwritable, "", "%s: %s", e.Message, e.Hint)), true
	}
	for subject, dir := range map[string]string{"": k.dir, datadir.Store: k.volume()} {
		if free, total, err := system.Inodes(dir); dir != "" && err == nil && float64(free) < fewInodes*float64(total) {
			all = append(all, alarms.New(alarms.FewInodes, subject, "the file system of %s has %d of %d inodes left, and each file needs one: "+
				"remove small files there, or keep less data (see entropy retention --help)", dir, free, total))
		}
	}
	return all, false
}

// Disks returns the state of the data directory's disk and of the file store's own volume, either of which may be nil,
// and an alarm for each that will be full soon.
func (k *Keeper) Disks() (data, store *service.DiskStatus, filling []service.Alarm) {
	watch := func(w *diskWatch, dir, subject, name string) *service.DiskStatus {
		d := w.status(dir, time.Now())
		if d != nil && d.FullAt != nil && time.Until(*d.FullAt) < soonFull {
			filling = append(filling, alarms.New(alarms.DiskFilling, subject, "the %s of the control plane will be full on %s UTC at the current rate: "+
				"free disk space, or keep less data (see entropy retention --help)", name, d.FullAt.Format(time.DateTime)))
		}
		return d
	}
	if data = watch(&k.disk, k.dir, "", "disk"); k.volume() != "" {
		store = watch(&k.files, k.volume(), datadir.Store, "file store")
	}
	return data, store, filling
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
func (w *diskWatch) status(dir string, now time.Time) *service.DiskStatus {
	free, total, err := system.Disk(dir)
	if err != nil {
		return nil
	}
	s := &service.DiskStatus{Free: free, Total: total}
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
