package analyzer

import (
	"math/rand/v2"
	"testing"
	"time"
)

// The queue returns the earliest deadline first, after any sequence of adding, changing, postponing and removing waits.
func TestWaitsKeepTheirOrder(t *testing.T) {
	chance := rand.New(rand.NewPCG(1, 1))
	w, all, armed := waits{}, make([]wait, 50), map[*wait]bool{}
	for range 5000 {
		switch v := &all[chance.IntN(len(all))]; chance.IntN(8) {
		case 0:
			w.disarm(v)
			delete(armed, v)
		case 1:
			w.excuse("", 70*time.Millisecond)
		case 2:
			v = w.next("", time.Unix(1<<30, 0))
			for other := range armed {
				if !armed[v] || other.due.Before(v.due) {
					t.Fatalf("%+v comes before %v", v, other.due)
				}
			}
			delete(armed, v)
		default:
			w.arm(v, time.UnixMilli(chance.Int64N(5000)))
			armed[v] = true
		}
	}
}
