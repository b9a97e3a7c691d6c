package fabric

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/persistence"
)

const (
	diskFile  = "disk.json" // in the data directory: how full its disk was, hour by hour
	diskHours = 7 * 24
	// soonFull is how long before the disk is full the status raises an alarm.
	soonFull = 3 * 24 * time.Hour
)

// diskWatch remembers how the disk of a data directory fills.
type diskWatch struct {
	mu      sync.Mutex
	hours   []diskHour
	problem error // why the directory could not be written a minute ago
}

type diskHour struct {
	At   time.Time `json:"at"`
	Free int64     `json:"free"`
}

// run looks every minute whether the directory can be written, and notes every hour how much
// is free, until ctx ends.
func (w *diskWatch) run(ctx context.Context, dir string, log *slog.Logger) {
	if hours, err := readNote[[]diskHour](dir, diskFile); err == nil && hours != nil {
		w.mu.Lock()
		w.hours = *hours
		w.mu.Unlock()
	}
	minute := time.NewTicker(time.Minute)
	defer minute.Stop()
	for {
		if err := w.check(dir); err != nil {
			log.Error("cannot write to the data directory", "error", err)
		}
		if free, _, ok := room(dir); ok && w.note(diskHour{time.Now().UTC(), free}) {
			_ = writeNote(dir, diskFile, w.hours) // nobody else changes them, and a full disk has its own alarm
		}
		select {
		case <-minute.C:
		case <-ctx.Done():
			return
		}
	}
}

// check tries whether the directory can be written. It returns only what is new.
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

// fewInodes is the share of its inodes below which a disk will soon have none left.
const fewInodes = 0.01

// alarm says why the directory cannot be written, or will not be soon; "" when all is well.
// Stuck reports that it cannot be written by now.
func (w *diskWatch) alarm(dir string) (why string, stuck bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.problem != nil {
		e := entropy.AsError(w.problem)
		return e.Message + ": " + e.Hint, true
	}
	if free, all, err := system.Inodes(dir); err == nil && float64(free) < fewInodes*float64(all) {
		return fmt.Sprintf("the file system of %s has %d of %d inodes left, and each file needs one: remove small files there, or keep less data (see entropy retention --help)", dir, free, all), false
	}
	return "", false
}

// note adds an hour, if one has gone by, and reports whether it did.
func (w *diskWatch) note(h diskHour) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.hours); n > 0 && h.At.Sub(w.hours[n-1].At).Abs() < time.Hour {
		return false
	}
	w.hours = append(w.hours, h)
	w.hours = w.hours[max(0, len(w.hours)-diskHours):]
	return true
}

// status returns how the disk is, and how it goes on.
func (w *diskWatch) status(dir string, now time.Time) *entropy.DiskStatus {
	free, total, ok := room(dir)
	if !ok {
		return nil
	}
	s := &entropy.DiskStatus{Free: free, Total: total}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.hours) == 0 {
		return s
	}
	first := w.hours[0]
	if over := now.Sub(first.At); over >= 12*time.Hour && first.Free > free { // less says little about a day
		s.PerDay = int64(float64(first.Free-free) * (24 * time.Hour).Hours() / over.Hours())
	}
	if days := float64(free) / float64(max(1, s.PerDay)); s.PerDay > 0 && days < 3650 {
		at := now.Add(time.Duration(days * 24 * float64(time.Hour))).UTC().Truncate(time.Hour)
		s.FullAt = &at
	}
	return s
}

func room(dir string) (free, total int64, ok bool) {
	free, total, err := system.Disk(dir)
	return free, total, err == nil
}
