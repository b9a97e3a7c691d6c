// Package scale estimates the load when a fleet's queues are sharded over several control planes
// (see README.md). It simulates calls that queue for CPUs and for the journal, with costs measured
// on a single control plane. It runs no production code.
package scale

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/internal/minheap"
)

// Fleet holds the simulation's parameters, which must all be positive. The queues never empty, so every slot is busy.
type Fleet struct {
	Workers, Slots int           // number of workers, and slots per worker
	Queues         int           // queue k has 1/k as many workers as the first (Zipf)
	Shards, Cores  int           // control planes, and the processors of each
	Job            time.Duration // mean job duration, exponentially distributed
	Heartbeat      time.Duration

	Call  time.Duration // processor time of a signed call
	Event time.Duration // CPU time per event, including its consumers
	Write time.Duration // the part of Event spent in the journal's single writer
	Flush time.Duration // a commit's wait for the disk
}

// Estimate is the result for the shard with the most workers.
type Estimate struct {
	Workers int
	Jobs    float64       // jobs completed per second
	Busy    float64       // CPU demand as a fraction of capacity
	Refill  time.Duration // 99th percentile, from the end of a job to the start of the next in its slot
}

// busiest distributes the queues over the shards, and returns the number of workers on the fullest shard. Queues are
// placed from largest to smallest, each on the emptiest shard. A queue that is larger than half an average shard is
// first split into equal parts.
func (f *Fleet) busiest() int {
	total := 0.0
	for k := range f.Queues {
		total += 1 / float64(k+1)
	}
	shares := make([]float64, f.Shards)
	for k := range f.Queues {
		share := 1 / float64(k+1) / total
		parts := math.Ceil(2 * share * float64(f.Shards))
		for range int(parts) {
			shares[slices.Index(shares, slices.Min(shares))] += share / parts
		}
	}
	return int(math.Round(slices.Max(shares) * float64(f.Workers)))
}

// Run simulates the busiest shard for some time. The same seed gives the same estimate.
func (f *Fleet) Run(length time.Duration, seed uint64) Estimate {
	s := &shard{Fleet: f, chance: rand.New(rand.NewPCG(seed, 0)), cores: make([]time.Duration, f.Cores)}
	workers := f.busiest()
	for range workers {
		s.repeat(f.Heartbeat)
		s.repeat(longPoll)
		for range f.Slots {
			s.work()
		}
	}
	for len(s.due) > 0 && s.due[0].at < length {
		next := s.due.Pop()
		s.now = next.at
		next.do()
	}
	e := Estimate{Workers: workers, Jobs: float64(len(s.refills)) / length.Seconds(), Busy: s.used.Seconds() / length.Seconds() / float64(f.Cores)}
	if slices.Sort(s.refills); len(s.refills) > 0 {
		e.Refill = s.refills[len(s.refills)*99/100]
	}
	return e
}

// longPoll is the interval at which a worker renews one of its two long-poll requests.
const longPoll = 15 * time.Second

// shard is one control plane in virtual time.
type shard struct {
	*Fleet
	chance  *rand.Rand
	now     time.Duration
	due     minheap.Heap[step]
	cores   []time.Duration // the time at which each core becomes free
	used    time.Duration
	waiting []func() // callbacks waiting for the next commit
	writing bool
	refills []time.Duration
}

func (s *shard) after(d time.Duration, do func()) { s.due.Push(step{s.now + d, do}) }

// compute schedules the given amount of CPU time on the first core to become free, and returns the delay until it completes.
func (s *shard) compute(work time.Duration) time.Duration {
	i := slices.Index(s.cores, slices.Min(s.cores))
	s.cores[i] = max(s.cores[i], s.now) + work
	s.used += work
	return s.cores[i] - s.now
}

// repeat schedules a periodic call that writes nothing.
func (s *shard) repeat(every time.Duration) {
	var call func()
	call = func() {
		s.compute(s.Call)
		s.after(every, call)
	}
	s.after(time.Duration(s.chance.Int64N(int64(every))), call)
}

// record simulates a call that journals one event, and runs the callback once the event is durable.
func (s *shard) record(then func()) {
	s.after(s.compute(s.Call+s.Event), func() {
		if s.waiting = append(s.waiting, then); !s.writing {
			s.commit()
		}
	})
}

// commit writes all waiting events as one batch.
func (s *shard) commit() {
	batch := s.waiting
	if s.waiting, s.writing = nil, len(batch) > 0; !s.writing {
		return
	}
	s.after(s.Flush+time.Duration(len(batch))*s.Write, func() {
		for _, then := range batch {
			then()
		}
		s.commit()
	})
}

// work runs jobs back to back in one slot. Each job costs four unbatched calls. One is its submission. The other three
// happen in sequence: the worker reports a completion, claims the next job, and acknowledges its start.
func (s *shard) work() {
	s.after(time.Duration(s.chance.ExpFloat64()*float64(s.Job)), func() {
		ended := s.now
		started := func() {
			s.refills = append(s.refills, s.now-ended)
			s.work()
		}
		s.record(func() {})
		s.record(func() { s.record(func() { s.record(started) }) })
	})
}

type step struct {
	at time.Duration
	do func()
}

func (s step) Before(o step) bool { return s.at < o.at }
