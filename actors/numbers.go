package actors

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
)

// JobNumbers queries the job numbers in the journal. Its methods are safe for concurrent use.
type JobNumbers interface {
	// LastNumber returns the highest number that may have been given out, or 0.
	LastNumber(ctx context.Context) (uint64, error)
	// Numbered returns the ID of the job or array with a number, or "" if there is none.
	Numbered(ctx context.Context, number uint64) (entropy.JobID, error)
	// NumericIDs returns the numbers from first to last that are the ID of a job or an array.
	NumericIDs(ctx context.Context, first, last uint64) ([]uint64, error)
}

const (
	// numberWindow is how many numbers one query checks against the stored IDs.
	numberWindow = 1000
	// numberHorizon is how far above the last job number a submitted numeric ID can be and still be reserved in memory.
	// A higher ID needs no reservation: its job is committed, and so found by NumericIDs, long before the numbers reach
	// it.
	numberHorizon = 100_000
)

// numbering gives out job numbers. A number is stored in the event that creates its job, so
// a submission that is refused or repeated leaves a gap. It is safe for concurrent use.
type numbering struct {
	store  JobNumbers    // if nil, jobs get no numbers
	lowest atomic.Uint64 // the lowest number to give out; from Policy.NextJobNumber

	mu      sync.Mutex
	last    uint64          // the highest number given out or skipped
	checked uint64          // stored numeric IDs up to this number have been added to the taken map
	taken   map[uint64]bool // numeric IDs above last
}

func (n *numbering) load(ctx context.Context, store JobNumbers) (err error) {
	if store == nil {
		return nil
	}
	n.store, n.taken = store, make(map[uint64]bool)
	n.last, err = store.LastNumber(ctx)
	n.checked = n.last
	return err
}

// reserve records a numeric job ID that is about to be submitted, so that no other job gets it as its number.
func (n *numbering) reserve(id entropy.JobID) {
	number := numericID(id)
	if n.store == nil || number == 0 {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.skipToLowest(); n.last < number && number <= n.last+numberHorizon {
		n.taken[number] = true
	}
}

// next returns the number for a new job or array. It skips numbers that another job or array uses as its ID.
func (n *numbering) next(ctx context.Context, id entropy.JobID) (uint64, error) {
	if n.store == nil {
		return 0, nil
	}
	own := numericID(id)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.skipToLowest()
	for {
		if n.last == n.checked {
			ids, err := n.store.NumericIDs(ctx, n.last+1, n.last+numberWindow)
			if err != nil {
				return 0, fmt.Errorf("choose a job number: %w", err)
			}
			for _, id := range ids {
				n.taken[id] = true
			}
			n.checked += numberWindow
		}
		n.last++
		taken := n.taken[n.last]
		delete(n.taken, n.last)
		if !taken || n.last == own {
			return n.last, nil
		}
	}
}

// skipToLowest advances the counter to Policy.NextJobNumber. The caller holds mu.
func (n *numbering) skipToLowest() {
	if lowest := n.lowest.Load(); lowest > n.last+1 {
		n.last, n.checked = lowest-1, max(n.checked, lowest-1)
	}
}

// checkUnused returns an error if the counter has already passed number. It accepts 0, which means unset.
func (n *numbering) checkUnused(number uint64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if number != 0 && number <= n.last {
		return entropy.Errorf(entropy.CodeInvalid, "the next job number cannot be %d: numbers only rise, and have reached %d", number, n.last)
	}
	return nil
}

// numericID returns the value of id if it is a decimal number without leading zeros, and otherwise 0.
func numericID(id entropy.JobID) uint64 {
	if id == "" || id[0] == '0' || len(id) > 18 {
		return 0
	}
	n, _ := strconv.ParseUint(string(id), 10, 64) // 0 for other text
	return n
}

// numbered answers a filter that selects a job number. Unlike other listings, it also finds arrays.
func (s *System) numbered(ctx context.Context, f *entropy.JobFilter) (entropy.JobPage, error) {
	page := entropy.JobPage{Jobs: []*entropy.Job{}}
	if s.cfg.Numbers == nil {
		return page, nil
	}
	id, err := s.cfg.Numbers.Numbered(ctx, f.Number)
	if err != nil || id == "" {
		return page, err
	}
	j, err := s.Job(ctx, id)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound: // retention has just removed it
		return page, nil
	case err == nil && f.Selects(j):
		page.Jobs = append(page.Jobs, j.Summary())
	}
	return page, err
}
