// Package overview answers the questions that people ask of a whole cluster: what needs
// attention, and which jobs there are when each array counts as one. It only reads, apart
// from the list of dismissed concerns.
package overview

import (
	"context"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// Config names the sources of an [Overview]. Only Analyzer and Listed may be nil.
type Config struct {
	Service  entropy.Service
	Journal  *journal.Reader
	Analyzer entropy.EntropyService
	Waiting  func(context.Context) ([]entropy.Waiting, error)
	// Listed adds to the n-th job of a list what the journal does not have.
	Listed func(ctx context.Context, j *entropy.Job, n int) *entropy.Job
	File   string // stores the dismissed concerns
	Now    func() time.Time
}

// Overview is safe for concurrent use.
type Overview struct {
	conf Config

	mu       sync.Mutex
	retried  map[entropy.JobID]time.Time // jobs that were retried within the window, and when
	position int64                       // up to which the journal was searched for retries
}

// New returns an overview. It reads nothing yet.
func New(conf Config) *Overview {
	return &Overview{conf: conf, retried: map[entropy.JobID]time.Time{}}
}
