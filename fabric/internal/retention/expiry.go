package retention

import (
	"reflect"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// expiry records a retention policy and when a prune applied it. That shows later whether a job's missing output or
// files were pruned or lost.
type expiry struct {
	Retention service.Retention `json:"retention"`
	At        time.Time         `json:"at"`
}

// expiries lists the policies that prunes have applied, oldest first. The current policy alone cannot show what was
// pruned, because a job may since have been pinned or its retention extended.
type expiries []expiry

const maxExpiries = 16

func outputAge(u *ruleUse) entropy.Duration { return u.Output }

func filesAge(u *ruleUse) entropy.Duration { return u.Files }

func projectAge(u *ruleUse) entropy.Duration { return u.Projects }

// with returns a copy of the list with a policy added. It returns the list unchanged if the policy sets no separate
// retention period for output, files or projects.
func (all expiries) with(keep *service.Retention, at time.Time) expiries {
	if !slices.ContainsFunc(keep.Rules, func(r service.RetentionRule) bool { return r.Output > 0 || r.Files > 0 || r.Projects > 0 }) {
		return all
	}
	all = slices.DeleteFunc(slices.Clone(all), func(e expiry) bool { return !e.At.After(at) && reflect.DeepEqual(&e.Retention, keep) })
	return append(all[max(0, len(all)+1-maxExpiries):], expiry{*keep, at})
}

// cover reports whether a part of a job has expired under any of the policies. The argument part is outputAge, filesAge
// or projectAge.
func (all expiries) cover(j *entropy.Job, part func(*ruleUse) entropy.Duration) bool {
	return j.FinishedAt != nil && slices.ContainsFunc(all, func(e expiry) bool {
		tied := rulesOf(&e.Retention).forJob(j)
		return tied.expired(part, j.FinishedAt.Truncate(time.Millisecond), e.At) && !e.Retention.Pins(j)
	})
}

// release reports whether any of the policies has released a job's project.
func (all expiries) release(j *entropy.Job) bool {
	return shipped.IsHere(&j.Spec) && all.cover(j, projectAge)
}

func (k *Keeper) applied() expiries {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.last.Applied
}

// Expired implements [actors.Config.Expired].
func (k *Keeper) Expired(j *entropy.Job) (output, files bool) {
	applied := k.applied()
	return applied.cover(j, outputAge), applied.cover(j, filesAge)
}

// Released implements [actors.Config.Released].
func (k *Keeper) Released(j *entropy.Job) bool { return k.applied().release(j) }
