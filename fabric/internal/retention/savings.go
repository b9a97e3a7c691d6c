package retention

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/floor"
)

// watchSavings measures what stricter rules would free, until ctx ends. That reads the whole journal, so it happens only
// while disk space is short: every hour or after a prune, and for at most a twentieth of the time.
func (k *Keeper) watchSavings(ctx context.Context) {
	var began, rested time.Time
	repeat(ctx, shortInterval, func() {
		if now := time.Now(); !k.shortOfSpace() {
			began = time.Time{}
			k.savings.Store(nil)
		} else if now.After(rested) && (now.Sub(began) > time.Hour || k.Pruned().At.After(began)) {
			savings, err := k.MeasureSavings(ctx, now)
			if err != nil && ctx.Err() == nil {
				k.log.Warn("cannot measure what retention rules would free", "error", err)
			}
			k.savings.Store(&savings)
			began, rested = now, now.Add(20*time.Since(now))
		}
	})
}

// shortOfSpace reports whether the disk of the file store is four fifths full, is near its floor, or will be full soon.
func (k *Keeper) shortOfSpace() bool {
	data, store, filling := k.Disks()
	disk := cmp.Or(store, data)
	space, err := floor.OfStore(k.dir)
	return len(filling) > 0 || disk != nil && disk.Free < disk.Total/5 || err == nil && space.Low()
}

// MeasureSavings makes dry runs of a prune at the given time, with the rule for all jobs limited to a few ages.
func (k *Keeper) MeasureSavings(ctx context.Context, now time.Time) ([]service.Saving, error) {
	policy, err := k.system.Policy(ctx)
	if err != nil {
		return nil, err
	}
	var rule service.RetentionRule
	if i := slices.IndexFunc(policy.Retention.Rules, func(r service.RetentionRule) bool { return r.Specificity() == 0 }); i >= 0 {
		rule = policy.Retention.Rules[i]
	}
	var files, output []service.Saving
	for _, days := range []int{30, 7, 1} {
		age := entropy.Duration(time.Duration(days) * 24 * time.Hour)
		if rule.Jobs != 0 && rule.Jobs <= age {
			continue
		}
		var fileFlags, outputFlags string
		limit := func(flags *string, flag string, now *entropy.Duration) { // it never extends a period
			if *now == 0 || *now > age {
				*now, *flags = age, *flags+fmt.Sprintf(" --%s %dd", flag, days)
			}
		}
		limit(&fileFlags, "files", &rule.Files)
		limit(&fileFlags, "projects", &rule.Projects)
		limit(&outputFlags, "output", &rule.Output)
		policy.Retention.Set(rule)
		r, err := k.prune(ctx, &policy, now, time.Time{}, true)
		if err != nil {
			return nil, err
		}
		files, output = addSaving(files, fileFlags, r.FileBytes+r.CheckpointBytes), addSaving(output, outputFlags, r.OutputBytes)
	}
	return append(files, output...), nil
}

// addSaving adds a rule to a list, if it frees more than the milder rules there.
func addSaving(list []service.Saving, flags string, bytes int64) []service.Saving {
	if flags == "" || bytes == 0 || len(list) > 0 && bytes <= list[len(list)-1].Bytes {
		return list
	}
	return append(list, service.Saving{Command: "entropy retention set" + flags, Bytes: bytes})
}

// Savings returns the latest measurement, or nil if there is enough disk space.
func (k *Keeper) Savings() []service.Saving { return *cmp.Or(k.savings.Load(), new([]service.Saving)) }
