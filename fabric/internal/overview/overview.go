// Package overview provides cluster-wide summaries: the problems that need attention, and a job list in which each
// array is one row. It is read-only, except for the list of dismissed concerns.
package overview

import (
	"context"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// Config holds the data sources of an [Overview]. Only Analyzer, Idle and Listed may be nil.
type Config struct {
	Service  entropy.Service
	Journal  *journal.Reader
	Analyzer entropy.EntropyService
	Problems *problems.List
	// Idle returns the running jobs that show no activity or leave a GPU idle, with the warnings that say so.
	Idle func() []*entropy.Job
	// Kinds returns the concerns about kinds of actors, of all tenants.
	Kinds func() []service.Concern
	// Listed returns j with data that is not in the journal, such as time estimates. n is the job's index in the list.
	Listed func(ctx context.Context, j *entropy.Job, n int) *entropy.Job
	// Latest returns a page of list in which each member of an array appears as its latest run.
	Latest func(ctx context.Context, f entropy.JobFilter, list func(context.Context, entropy.JobFilter) (entropy.JobPage, error)) (entropy.JobPage, error)
	File   string // stores the dismissed concerns
	Now    func() time.Time
}

// Overview computes the summaries. It is safe for concurrent use.
type Overview struct {
	conf Config

	mu       sync.Mutex
	retried  map[entropy.JobID]time.Time // jobs that were retried within the window, and when
	position int64                       // how far the journal has been searched for retries
}

// New returns an overview. It reads nothing yet.
func New(conf Config) *Overview {
	return &Overview{conf: conf, retried: map[entropy.JobID]time.Time{}}
}
