package approval

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const (
	maxRefusals = 100 // the newest are kept
	maxCause    = 200 // length of the error in an alarm
)

// refusal is an approval request that failed permanently.
type refusal struct {
	action         entropy.ActionID
	tenant, target string
	err            error
}

// refusals holds the refusals whose actions may still be waiting, the oldest first.
type refusals struct {
	mu  sync.Mutex
	all []refusal
}

func (r *refusals) add(x refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all[max(0, len(r.all)-maxRefusals+1):], x)
}

func (r *refusals) remove(id entropy.ActionID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = slices.DeleteFunc(r.all, func(x refusal) bool { return x.action == id })
}

func (r *refusals) list() []refusal {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.all)
}

// Alarms returns an alarm for each target that will never get the request for an action that still awaits approval. A
// caller who is confined to a tenant sees only that tenant's actions, and not the error, which may reveal a recipient.
func (a *Asker) Alarms(ctx context.Context) (all []service.Alarm) {
	within := core.PrincipalFrom(ctx).Within()
	for _, r := range a.refused.list() {
		if within != "" && within != r.tenant || slices.ContainsFunc(all, func(x service.Alarm) bool { return x.Subject == r.target }) {
			continue
		}
		x, err := a.service.Action(ctx, r.action)
		if err != nil {
			continue
		}
		if x.State != actions.ActionAwaiting {
			a.refused.remove(r.action)
			continue
		}
		alarm := alarms.New(alarms.TargetFailing, r.target, "cannot send the approval request for action %s to %s", r.action, r.target)
		if alarm.Hint = "it is not sent again; see entropy actions show " + string(r.action); within == "" {
			alarm.Text += ": " + human.Cut(strings.Join(strings.Fields(r.err.Error()), " "), maxCause)
		}
		all = append(all, alarm)
	}
	return all
}
