package overview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// dismissals maps the key of a dismissed problem to a time. Occurrences up to that time are hidden.
type dismissals map[string]time.Time

func (d dismissals) hide(key string, at time.Time) bool {
	until, ok := d[key]
	return ok && !at.After(until)
}

func (o *Overview) dismissed() (dismissals, error) {
	d := dismissals{}
	if _, err := atomicfile.ReadJSON(o.conf.File, &d); err != nil || d == nil {
		return dismissals{}, err
	}
	return d, nil
}

// Dismissed reports whether a person has dismissed a lost worker or an anomaly.
func (o *Overview) Dismissed(p *problems.Problem) bool {
	d, _ := o.dismissed() // without the file, nothing is dismissed
	return p.Lost != nil && d.hide(workerKey(p.Worker), p.Raised) || p.Deviation != nil && d.hide(anomalyKey(p.Deviation.EntityID, p.Deviation.Step), p.Raised)
}

// Dismiss hides a problem from [Overview.Attention] until it happens again. It does nothing if the problem has ended or
// the caller cannot see it. A user can dismiss only the failures of their tenant.
func (o *Overview) Dismiss(ctx context.Context, want service.Dismissal) error {
	if want.Key == "" || want.At.IsZero() {
		return entropy.Errorf(entropy.CodeInvalid, "key and at are required").WithHint("copy both from the concern in GET /v1/attention")
	}
	all := o.Attention(ctx, &entropy.Status{})
	i := slices.IndexFunc(all.Concerns, func(c service.Concern) bool { return c.Key == want.Key })
	switch {
	case i < 0 && len(all.Unchecked) > 0:
		return entropy.Errorf(entropy.CodeUnavailable, "nothing was dismissed: %s", all.Unchecked[0]).WithHint("try again")
	case i < 0:
		return nil
	case !all.Concerns[i].Dismissible:
		return entropy.Errorf(entropy.CodeConflict, "you cannot dismiss this concern").WithHint("it ends when its cause is fixed")
	}
	if at := *all.Concerns[i].At; at.Before(want.At) {
		want.At = at
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	d, _ := o.dismissed() // a damaged file is replaced
	maps.DeleteFunc(d, func(key string, at time.Time) bool { return isFailure(key) && o.conf.Now().Sub(at) > window })
	d[want.Key] = want.At
	if err := atomicfile.WriteJSON(o.conf.File, d, 0o600); err != nil {
		return fmt.Errorf("store the dismissal: %w", err)
	}
	return nil
}
