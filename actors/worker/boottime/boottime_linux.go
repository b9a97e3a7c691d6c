package boottime

import (
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/internal/bootclock"
)

const clock = unix.CLOCK_BOOTTIME

// BootID returns the kernel's identifier of this boot.
func BootID() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read boot id: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

// Alarm is a timer on the boot clock, for one waiting goroutine. If its time passes during a suspend, it fires
// on resume. Set may be called from any goroutine.
type Alarm struct {
	f      *os.File
	polled *looking // used instead of f if a test has replaced the clock
}

// NewAlarm returns an alarm that is not set.
func NewAlarm() (*Alarm, error) {
	if _, replaced := bootclock.Now(); replaced {
		return &Alarm{polled: newLooking()}, nil
	}
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create alarm: %w", err)
	}
	return &Alarm{f: os.NewFile(uintptr(fd), "alarm")}, nil
}

// Set schedules the alarm for a boot clock time, replacing any earlier setting. A time in the past fires
// immediately, and zero disarms the alarm.
func (a *Alarm) Set(at time.Duration) error {
	if a.polled != nil {
		return a.polled.Set(at)
	}
	spec := unix.ItimerSpec{}
	if at != 0 {
		spec.Value = unix.NsecToTimespec(int64(max(at, 1)))
	}
	conn, err := a.f.SyscallConn()
	if err != nil {
		return err
	}
	var serr error
	if err := conn.Control(func(fd uintptr) { serr = unix.TimerfdSettime(int(fd), unix.TFD_TIMER_ABSTIME, &spec, nil) }); err != nil {
		return err
	}
	return serr
}

// Wait blocks until the alarm fires, and returns an error once it is closed.
func (a *Alarm) Wait() error {
	if a.polled != nil {
		return a.polled.Wait()
	}
	var b [8]byte
	n, err := a.f.Read(b[:])
	if err == nil && (n != len(b) || binary.NativeEndian.Uint64(b[:]) == 0) {
		return fmt.Errorf("alarm: short read of %d bytes", n)
	}
	return err
}

// Close ends a Wait in progress.
func (a *Alarm) Close() error {
	if a.polled != nil {
		return a.polled.Close()
	}
	return a.f.Close()
}
