package notices

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// failingAfter is how long a target must fail before the status reports it.
const failingAfter = 20 * time.Second

// failures tracks the notification targets to which sends are failing and being retried. It does not track permanent
// failures, because those messages become dead letters.
type failures struct {
	mu       sync.Mutex
	byTarget map[string]failure
}

type failure struct {
	first, last time.Time
	err         error
}

// note records the result of a send.
func (f *failures) note(target string, began, ended time.Time, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil || executor.FailureOf(err).Final {
		delete(f.byTarget, target)
		return
	}
	if old, ok := f.byTarget[target]; ok && old.current(began) {
		began = old.first
	}
	f.byTarget[target] = failure{began, ended, err}
}

// current reports whether the failure is so recent that a retry of the send may still be pending.
func (f failure) current(now time.Time) bool { return now.Sub(f.last) < 2*delivery.Retry.Cap.D() }

// Alarms returns an alarm for each notification target that keeps failing, among those that the caller may use. A
// caller who is confined to a tenant does not see the error text, which may reveal a recipient.
func (n *Notifier) Alarms(ctx context.Context) (all []service.Alarm) {
	n.failing.mu.Lock()
	defer n.failing.mu.Unlock()
	within := core.PrincipalFrom(ctx).Within()
	for _, name := range slices.Sorted(maps.Keys(n.failing.byTarget)) {
		f, t := n.failing.byTarget[name], n.targets[name]
		if f.last.Sub(f.first) < failingAfter || !f.current(time.Now()) || within != "" && !t.Serves(within) {
			continue
		}
		a := alarms.New(alarms.TargetFailing, name, "notifications to %s have been failing for %s", name, time.Since(f.first).Round(time.Second))
		if a.Hint = "they are being retried; see entropy actions ls"; within == "" {
			a.Text += ": " + oneLine(f.err.Error(), maxCause)
		}
		all = append(all, a)
	}
	return all
}
