package supervisor

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// shortageWait is how long a run waits for a resource shortage on its host to pass, either to start or to write the
// rest of its output. A job that cannot start by then goes back to the control plane, without counting as a failure.
const shortageWait = 5 * time.Minute

// isShortage reports whether err means that the host has run out of processes, memory, file descriptors or disk space.
// Such errors are transient, and are usually caused by another program.
func isShortage(err error) bool {
	if own, ok := errors.AsType[ownFault](err); ok {
		err = own.error
	}
	return system.Shortage(err)
}

// reservedDescriptors is how many file descriptors slots leave free, at most a quarter of the limit. Slots
// outlast their runs, so without a reserve they could keep a run from starting its process or reporting its result.
const reservedDescriptors = 64

// checkReserve returns EMFILE if a new file descriptor is one of the reserve. The kernel hands out the lowest free number.
func checkReserve(fd uintptr) error {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) == nil && uint64(fd) >= limit.Cur-min(reservedDescriptors, limit.Cur/4) {
		return fmt.Errorf("%w (the worker's limit is %d; raise it with ulimit -n or LimitNOFILE)", unix.EMFILE, limit.Cur)
	}
	return nil
}

// collectShortage returns the function to call each time that a shortage delays the collection of a job's artifacts.
func (e *Engine) collectShortage(job entropy.JobID) func(error) {
	var once sync.Once
	return func(err error) {
		once.Do(func() {
			e.log.Warn("the worker is out of a resource; the job's artifacts wait", slog.String("job_id", string(job)), slog.Any("error", err))
		})
		go e.slots.close() // the caller's thread has the job's credentials, which cannot remove a cgroup
	}
}

// shortage delays the start of a run while its host is out of a resource.
type shortage struct {
	e          *Engine
	assignment *jobs.Assignment
	clock      *runClock
	halted     <-chan struct{}

	delayed error // the first shortage that delayed the start
}

// retry calls f, a step in starting the process, and retries it during a resource shortage. The wait does not
// count toward the run timeout. It gives up after shortageWait, except for a --no-retry job, which cannot be run again
// elsewhere and so waits indefinitely.
func (s *shortage) retry(f func() error) error {
	a := s.assignment
	backoff := retry.Backoff{First: 50 * time.Millisecond, Max: time.Second}
	var resume func()
	defer func() {
		if resume != nil {
			resume()
		}
	}()
	for end := time.Now().Add(s.e.shortageWait); ; {
		err := f()
		if !isShortage(err) || time.Now().After(end) && !a.Spec.Retry.NoRetry {
			return err
		}
		if resume == nil {
			resume = s.clock.Pause()
		}
		if s.delayed == nil {
			s.delayed = err
			s.e.log.Warn("the worker is out of a resource; the job waits to start", slog.String("job_id", string(a.JobID)), slog.Any("error", err))
		}
		s.e.slots.close() // idle slots hold file descriptors
		select {
		case <-time.After(backoff.Next()):
		case <-s.halted:
			return err
		case <-s.e.closing:
			return errClosing
		}
	}
}

// note returns a note if a resource shortage delayed the start.
func (s *shortage) note() []string {
	if s.delayed == nil {
		return nil
	}
	return []string{fmt.Sprintf("its start was delayed because the worker was out of a resource: %v", s.delayed)}
}
