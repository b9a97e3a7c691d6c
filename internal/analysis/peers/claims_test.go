package peers

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// claims maps each alarm channel to a function that simulates the matching fault, with jobs of the given usual
// duration. The function returns the evidence text that the alarm should contain.
var claims = map[string]func(l *lab, r *rand.Rand, usual time.Duration) string{
	entropy.ChannelFailing: func(l *lab, r *rand.Rand, usual time.Duration) string {
		good := 0
		n := l.untilAlarm(func() {
			for range 1 + r.IntN(3) {
				l.run("good", "sim", usual, "")
				good++
			}
			l.run("bad", "sim", usual, entropy.ReasonExit)
		})
		return fmt.Sprintf("%d of %d recent attempts failed on it before the alarm, against 0 of %d elsewhere", n, n, good)
	},
	entropy.ChannelSlow: func(l *lab, r *rand.Rand, usual time.Duration) string {
		factor := 3 + r.IntN(5)
		n := l.untilAlarm(func() {
			l.run("good", "sim", usual, "")
			l.run("bad", "sim", time.Duration(factor)*usual, "")
		})
		return fmt.Sprintf("its last %d jobs took %d.0 times as long", n, factor)
	},
	analysis.ChannelFast: func(l *lab, r *rand.Rand, usual time.Duration) string {
		takes := time.Duration(1+r.IntN(50)) * time.Millisecond
		l.start("good", "sim")
		l.start("good", "sim")
		l.now = l.now.Add(usual)
		l.untilAlarm(func() {
			l.run("bad", "sim", takes, "")
			l.Tick(l.now)
		})
		return fmt.Sprintf("such as %d (sim) succeed on it within %s, while the same work has taken at least %s on other workers",
			l.jobs, takes, rounded(l.now.Sub(epoch)))
	},
	analysis.ChannelStuck: func(l *lab, r *rand.Rand, usual time.Duration) string {
		runs, hangs := 20+r.IntN(10), time.Duration(10+r.IntN(40))*time.Minute
		for range runs {
			l.run("good", "sim", usual, "")
		}
		l.start("bad", "sim")
		l.Tick(l.now.Add(hangs))
		return fmt.Sprintf("it has run for %s on worker bad; it usually takes %s (%d runs)", rounded(hangs), usual, runs)
	},
}

// untilAlarm repeats a round until it raises an alarm, and returns the number of rounds.
func (l *lab) untilAlarm(round func()) (n int) {
	for ; n < 1000 && len(l.Take().Events) == 0; n++ {
		round()
	}
	return n
}

func TestAlarmsAreTrue(t *testing.T) {
	for channel, fault := range claims {
		for seed := range uint64(20) {
			t.Run(fmt.Sprint(channel, seed), func(t *testing.T) {
				l, r := newLab(), rand.New(rand.NewPCG(seed, 0))
				l.wantAlarm(t, fault(l, r, time.Duration(10+r.IntN(40))*time.Second))
			})
		}
	}
}
