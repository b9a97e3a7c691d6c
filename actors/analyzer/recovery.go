package analyzer

import (
	"math"
	"time"
)

// recovery decides when an alarm about a streak or a rate of faults ends: once the latest events are far likelier at the
// series' normal fault rate than at the rate since the alarm (a CUSUM test, Page 1954). An intermittent fault therefore
// needs more good events than a total outage does.
type recovery struct {
	normal float64 // the fault rate before the alarm
	all    census  // the events since the fault began
	during census  // those that estimate its rate; the streak that raised the alarm would overstate that
	latest census  // the events after those, which so far favor a recovery

	lastFault time.Time
	row       int     // faults since the last good event
	rowRate   float64 // the share of faults before that row; 0 if an alarm covers the row
}

const (
	// recoveryOdds is the likelihood ratio that ends an alarm. It grows with the number of good events during the
	// fault, because each gives chance another opportunity.
	recoveryOdds = 1000
	// The estimate of the fault's rate starts from priorEvents imaginary events, in which the fault spoils priorShare of the good ones.
	priorEvents, priorShare = 12, 0.25
	// leastOddsRatio keeps the two rates apart, so that an alarm that chance has raised ends too.
	leastOddsRatio = 3
	// An infrequent series would take too long to reach those odds. So an unbroken streak ends after outageRecovery
	// with at least priorEvents good events, and any alarm after longestRecovery without a fault.
	outageRecovery, longestRecovery = 14 * oneDay, 90 * oneDay
)

// rate estimates the share of events that are faulty while the fault lasts.
func (r *recovery) rate() float64 {
	least := leastOddsRatio * r.normal / (1 + (leastOddsRatio-1)*r.normal)
	prior := r.normal + priorShare*(1-r.normal)
	return max(least, (float64(r.during.faults)+prior*priorEvents)/float64(r.during.events+priorEvents))
}

// evidence returns the log-likelihood ratio of the latest events, in favor of a recovery.
func (r *recovery) evidence() float64 {
	faults, good, rate := float64(r.latest.faults), float64(r.latest.events-r.latest.faults), r.rate()
	return faults*math.Log(r.normal/rate) + good*math.Log((1-r.normal)/(1-rate))
}

// addFault counts a faulty event.
func (r *recovery) addFault(at time.Time) {
	r.all, r.latest = r.all.plus(census{1, 1}), r.latest.plus(census{1, 1})
	if r.row, r.lastFault = r.row+1, at; r.evidence() <= 0 {
		r.during, r.latest = r.during.plus(r.latest), census{}
	}
}

// addGood counts a good event, and reports whether the series has recovered.
func (r *recovery) addGood(at time.Time) bool {
	r.all, r.latest = r.all.plus(census{1, 0}), r.latest.plus(census{1, 0})
	r.row, r.rowRate = 0, float64(r.all.faults+1)/float64(r.all.events+2)
	good, wait := r.during.events-r.during.faults, longestRecovery
	if good == 0 && r.latest.faults == 0 && r.latest.events >= priorEvents {
		wait = outageRecovery
	}
	return r.evidence() >= math.Log(recoveryOdds*float64(1+2*good)) || at.Sub(r.lastFault) >= wait
}

// rowChance returns the probability of the latest faults in a row, if they had been only occasional since the alarm.
// Otherwise it returns 1. It lets a new outage raise an alarm while the earlier one is open.
func (r *recovery) rowChance() float64 {
	if r.rowRate == 0 || r.rowRate > 0.5 {
		return 1
	}
	return math.Pow(r.rowRate, float64(r.row))
}
