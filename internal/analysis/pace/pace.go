// Package pace decides how often a job should save a checkpoint. It has no clock and does no
// I/O, so that the worker and the simulation run the same code.
//
// The interval is sqrt(2 × cost of a save × mean time between failures); see J. W. Young,
// "A first order approximation to the optimum checkpoint interval", CACM 17(9), 1974.
package pace

import (
	"math"
	"time"
)

const (
	// Shortest is the lower bound of the interval.
	Shortest = time.Minute
	// Longest is the upper bound of the interval.
	Longest = 6 * time.Hour

	// PriorCost is the assumed cost of a save until one has been measured.
	PriorCost = 30 * time.Second
	// PriorMTBF is the assumed mean time between failures of a new host. It weighs as much as
	// one observed failure.
	PriorMTBF = 6 * time.Hour

	// RecordInterval is how often a worker stores its History. It bounds the uptime that a power
	// cut erases.
	RecordInterval = 5 * time.Minute

	// memory is the time constant of a History's decay: after this much uptime, an observation has 1/e of its weight.
	memory = 14 * 24 * time.Hour
)

// Interval returns how long a job should work between two saves.
func Interval(cost, mtbf time.Duration) time.Duration {
	young := math.Sqrt(2 * max(cost, 0).Seconds() * max(mtbf, 0).Seconds())
	return min(max(time.Duration(math.Round(young))*time.Second, Shortest), Longest)
}

// History estimates a host's failure rate. Old observations fade, so that the estimate follows
// a power supply that gets better or worse. The zero value is a new host.
type History struct {
	Uptime   float64 `json:"uptime"`   // in seconds, with exponential decay
	Failures float64 `json:"failures"` // a count, with exponential decay
}

// Ran records a period without a failure.
func (h *History) Ran(d time.Duration) {
	kept := math.Exp(-max(d, 0).Seconds() / memory.Seconds())
	h.Uptime = h.Uptime*kept + memory.Seconds()*(1-kept)
	h.Failures *= kept
}

// Failed records a failure.
func (h *History) Failed() { h.Failures++ }

// MTBF returns the estimated mean time between failures.
func (h *History) MTBF() time.Duration {
	return time.Duration((h.Uptime + PriorMTBF.Seconds()) / (h.Failures + 1) * float64(time.Second))
}

// Cost estimates how long a job's save takes. The zero value has measured nothing.
type Cost struct {
	Saves int           `json:"saves"`
	Mean  time.Duration `json:"mean"`
}

// Measured records the duration of a save. The first four are averaged, and each later one enters a moving average
// with weight 1/4.
func (c *Cost) Measured(d time.Duration) {
	c.Saves++
	c.Mean += (max(d, 0) - c.Mean) / time.Duration(min(c.Saves, 4))
}

// Estimate returns the expected cost of the next save.
func (c *Cost) Estimate() time.Duration {
	if c.Saves == 0 {
		return PriorCost
	}
	return c.Mean
}
