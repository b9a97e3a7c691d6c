package jobs

import (
	"cmp"
	"hash/fnv"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// RetryPolicy controls how a job is retried. The zero value means the defaults: 3 failures, 5 losses, and a backoff
// that doubles from 1 s to 5 min. A job that runs in a user's directory (Here, Batch or Cwd) ends at its first failure instead,
// unless it has checkpoints or is an actor. A Go handler that is not an actor may fail 10 times.
type RetryPolicy struct {
	MaxAttempts  int           `json:"max_attempts,omitempty"`  // the job fails after this many failed attempts; 0 means the default
	MaxLosses    int           `json:"max_losses,omitempty"`    // the same for lost attempts, once a second worker (if any) was tried; 0 means 5
	NoRetry      bool          `json:"no_retry,omitempty"`      // once started, never run again for any reason
	LostTimeout  core.Duration `json:"lost_timeout,omitzero"`   // with NoRetry: how long a lost job waits for its worker to report; 0 means 24 h
	Backoff      core.Duration `json:"backoff,omitzero"`        // delay before the second attempt; 0 means 1 s
	BackoffCap   core.Duration `json:"backoff_cap,omitzero"`    // longest delay between attempts; 0 means 5 min
	NonRetryable []int         `json:"non_retryable,omitempty"` // exit codes that fail the job at once
}

// Defaults of [RetryPolicy].
const (
	DefaultMaxAttempts = 3
	DefaultMaxLosses   = 5
	DefaultBackoff     = time.Second
	DefaultBackoffCap  = 5 * time.Minute
	DefaultLostTimeout = 24 * time.Hour
)

// handlerAttempts outlasts an outage of about five minutes in a service that a handler calls.
const handlerAttempts = 10

// maxAttempts returns how many failed attempts end the job. In a user's directory or a copy of it, a second attempt would
// trust the half-written files of the first, so by default only a job that is made to continue gets one.
func (s *JobSpec) maxAttempts() int {
	switch {
	case s.Retry.NoRetry:
		return 1
	case (s.Here != nil || s.Batch != nil || s.Cwd != "") && s.Checkpoint == nil && !s.Actor:
		return cmp.Or(s.Retry.MaxAttempts, 1)
	case s.Handler != "" && !s.Actor:
		return cmp.Or(s.Retry.MaxAttempts, handlerAttempts)
	}
	return cmp.Or(s.Retry.MaxAttempts, DefaultMaxAttempts)
}

func (p RetryPolicy) maxLosses() int { return cmp.Or(p.MaxLosses, DefaultMaxLosses) }

func (p RetryPolicy) lostTimeout() time.Duration {
	return cmp.Or(p.LostTimeout.D(), DefaultLostTimeout)
}

func (p RetryPolicy) retryable(exitCode *int) bool {
	return exitCode == nil || !slices.Contains(p.NonRetryable, *exitCode)
}

// Delay returns the backoff after n attempts (n ≥ 1): Backoff · 2ⁿ⁻¹, capped at BackoffCap. The seed picks a point in
// the upper half of that interval ("equal jitter"), so that jobs that failed together are not retried together.
// Delay is deterministic.
func (p RetryPolicy) Delay(n int, seed string) time.Duration {
	base := cmp.Or(p.Backoff.D(), DefaultBackoff)
	limit := cmp.Or(p.BackoffCap.D(), DefaultBackoffCap)
	span := float64(base) * math.Pow(2, float64(max(n, 1)-1))
	span = min(span, float64(limit))

	h := fnv.New64a()
	h.Write([]byte(seed))
	h.Write([]byte{byte(n), byte(n >> 8)})
	jitter := float64(mix(h.Sum64())>>11) / (1 << 53) // in [0, 1)
	return time.Duration(span/2 + span/2*jitter)
}

// mix applies the MurmurHash3 finalizer to h. It is needed because FNV gives similar hashes to seeds that differ only at the end.
func mix(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}
