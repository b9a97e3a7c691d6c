// Package held tracks the persistent actors that are held, and raises their alarms.
package held

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// Index lists the held actors. It is updated in commit order, and is safe for concurrent use. The zero value is empty.
type Index struct {
	mu     sync.Mutex
	actors map[entropy.JobID]actor
}

// group identifies the actors that share an alarm. Actors without a name have no kind.
type group struct {
	tenant, kind string
	runner       bool
}

type actor struct {
	group
	id        entropy.JobID
	number    uint64
	recovered time.Time // see recoveredAt
}

// maxListed limits the job numbers in a hint.
const maxListed = 30

// Changed applies a committed change. before may be nil.
func (x *Index) Changed(before, j *entropy.Job) {
	if !j.ActorHeld() && (before == nil || !before.ActorHeld()) {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if !j.ActorHeld() {
		delete(x.actors, j.ID)
		return
	}
	if x.actors == nil {
		x.actors = make(map[entropy.JobID]actor)
	}
	a := actor{group{tenant: j.TenantName()}, j.ID, j.Number, recoveredAt(j)}
	if j.Spec.Named != nil {
		a.kind = j.Spec.Named.Kind
	} else {
		a.kind = j.RunnerOf()
		a.runner = a.kind != ""
	}
	x.actors[j.ID] = a
}

// recoveredAt returns when the running attempt will have clearly outlasted the previous one, or the zero time. That
// ends the alarm of an actor that stays awake and has no message with which to show progress.
func recoveredAt(j *entropy.Job) time.Time {
	n := len(j.Attempts)
	if j.State != entropy.Running || n == 0 || j.Attempts[n-1].StartedAt == nil {
		return time.Time{}
	}
	trial := time.Minute
	if n > 1 && j.Attempts[n-2].EndedAt != nil {
		trial += 2 * j.Attempts[n-2].EndedAt.Sub(j.Attempts[n-2].AssignedAt)
	}
	return j.Attempts[n-1].StartedAt.Add(min(trial, time.Hour))
}

// Alarms returns the alarms of one tenant, or of all if tenant is "". They omit the actors' names and errors, because
// alarms are sent to notification targets.
func (x *Index) Alarms(tenant string, now time.Time) (all []service.Alarm) {
	groups := make(map[group][]actor)
	x.mu.Lock()
	for _, a := range x.actors {
		if (tenant == "" || tenant == a.tenant) && (a.recovered.IsZero() || now.Before(a.recovered)) {
			groups[a.group] = append(groups[a.group], a)
		}
	}
	x.mu.Unlock()
	byName := func(a, b group) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) }
	for _, g := range slices.SortedFunc(maps.Keys(groups), byName) {
		var numbers []uint64
		slices.SortFunc(groups[g], func(a, b actor) int { return cmp.Compare(a.number, b.number) })
		for _, a := range groups[g] {
			numbers = append(numbers, a.number)
		}
		alarm := g.alarm(numbers)
		alarm.Job = groups[g][0].id
		all = append(all, alarm)
	}
	return all
}

func (g group) alarm(numbers []uint64) service.Alarm {
	if g.runner {
		a := alarms.New(alarms.ActorsHeld, g.tenant+"/"+g.kind+"/", "the program of kind %s in tenant %s fails at its start; its actors keep their "+
			"states and messages, and retries continue", g.kind, g.tenant)
		a.Hint = fmt.Sprintf("see the error with entropy logs --stderr %d; after a fix, define the kind again, "+
			"or retry at once with entropy release %[1]d", numbers[0])
		return a
	}
	which := human.Count(len(numbers), "held actor")
	selection := strings.Trim(fmt.Sprint(numbers[:min(len(numbers), maxListed)]), "[]")
	if g.kind != "" {
		which += " of kind " + g.kind
		selection = fmt.Sprintf("--tenant %s --label %s=%s --state retrying --yes", g.tenant, jobs.LabelKind, g.kind)
	}
	a := alarms.New(alarms.ActorsHeld, g.tenant+"/"+g.kind, "tenant %s has %s; state and messages are kept, and retries continue", g.tenant, which)
	a.Hint = fmt.Sprintf("see the error with entropy job %d; after a fix, retry at once with entropy release %s", numbers[0], selection)
	return a
}
