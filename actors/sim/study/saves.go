package study

import (
	"time"

	"github.com/entropy-fabric/entropy/internal/analysis/pace"
)

// Saves compares checkpoint intervals. Each host runs one endless job through its own outages,
// and every policy meets the same outages.
type Saves struct {
	MTBFs   []time.Duration // mean time between failures, for each kind of host
	Hosts   int             // hosts per kind
	Cost    time.Duration   // duration of a checkpoint, during which the job does no work
	Restart time.Duration   // from the return of power until the job works again
	Length  time.Duration   // simulated time
	Shape   float64         // see Rates
	Seed    uint64
}

// SavesResult compares checkpoint policies. For each, it gives the fraction of the hosts' uptime, from 0 to 1, that was
// spent on work that a checkpoint preserved.
type SavesResult struct {
	Learned, Hourly float64
	BestFixed       float64       // share with the single interval that is best in hindsight
	BestInterval    time.Duration // that interval
	BestPerHost     float64       // share with the best interval for each kind of host
}

// Run simulates the checkpoint interval that a worker learns by itself. It compares that with fixed intervals from 30
// seconds to a day, each 5% longer than the previous one.
func (s Saves) Run() (r SavesResult) {
	kinds := make([][][]time.Duration, len(s.MTBFs))
	var uptime, learned, hourly, best float64 // in seconds
	for k := range kinds {
		for h := range s.Hosts {
			spells := s.spells(k, h)
			kinds[k] = append(kinds[k], spells)
			for _, spell := range spells {
				uptime += spell.Seconds()
			}
			learned += s.learned(spells)
		}
		hourly += s.fixed(kinds[k], time.Hour)
	}
	bestOfKind := make([]float64, len(kinds))
	for interval := 30 * time.Second; interval <= 24*time.Hour; interval += interval / 20 {
		var work float64
		for k, hosts := range kinds {
			w := s.fixed(hosts, interval)
			work, bestOfKind[k] = work+w, max(bestOfKind[k], w)
		}
		if work > best {
			best, r.BestInterval = work, interval.Round(time.Second)
		}
	}
	r.Learned, r.Hourly, r.BestFixed = learned/uptime, hourly/uptime, best/uptime
	for _, w := range bestOfKind {
		r.BestPerHost += w / uptime
	}
	return r
}

// spells returns a host's periods of uptime. Each ends with a power cut.
func (s Saves) spells(kind, host int) (all []time.Duration) {
	rates := Rates{MTBF: s.MTBFs[kind], Shape: s.Shape, Seed: s.Seed<<32 | uint64(kind*s.Hosts+host)}
	var up time.Duration
	for _, o := range rates.Draw(1, s.Length) {
		all, up = append(all, max(o.At-up, 0)), o.At+o.For
	}
	return append(all, max(s.Length-up, 0))
}

// fixed returns the seconds of work that hosts save with a fixed interval.
func (s Saves) fixed(hosts [][]time.Duration, interval time.Duration) (saved float64) {
	for _, spells := range hosts {
		for _, spell := range spells {
			saves := int64(max(spell-s.Restart, 0) / (interval + s.Cost))
			saved += float64(saves) * interval.Seconds()
		}
	}
	return saved
}

// learned returns the seconds of work that a host saves with a real worker's adaptive interval. It starts without a
// history, and each attempt measures the checkpoint cost again.
func (s Saves) learned(spells []time.Duration) (saved float64) {
	var history pace.History
	for _, spell := range spells {
		var cost pace.Cost
		running := history
		running.Ran(s.Restart)
		for left := spell - s.Restart; ; {
			interval := pace.Interval(cost.Estimate(), running.MTBF())
			if left -= interval + s.Cost; left < 0 {
				break
			}
			saved += interval.Seconds()
			running.Ran(interval + s.Cost)
			cost.Measured(s.Cost)
		}
		history.Ran(spell.Truncate(pace.RecordInterval))
		history.Failed()
	}
	return saved
}

// MonthOfCuts returns the scenario that the manual reports: 30 days of power cuts on four groups of ten hosts. The
// groups' mean times between failures are 2 hours, 8 hours, 2 days and 14 days.
func MonthOfCuts(cost time.Duration, shape float64, seed uint64) Saves {
	const day = 24 * time.Hour
	return Saves{MTBFs: []time.Duration{2 * time.Hour, 8 * time.Hour, 2 * day, 14 * day}, Hosts: 10,
		Cost: cost, Restart: time.Minute, Length: 30 * day, Shape: shape, Seed: seed}
}
