package worker

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
	"github.com/entropy-fabric/entropy/internal/host/power"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// triggerInterval is how often the node polls its power supplies and checks for local evacuation requests.
const triggerInterval = time.Second

// byOperator is the name of the trigger for an operator's evacuation request, which comes from the control plane. All
// other triggers are local to the worker.
const byOperator = "operator"

// Power selects the power supplies to monitor; a loss of power evacuates the node. The zero value monitors none.
type Power struct {
	// UPS names a device managed by Network UPS Tools, as NAME@HOST or NAME@HOST:PORT.
	UPS string
	// Battery watches the battery of a laptop that runs Linux.
	Battery bool
	// Delay is how long a loss or return of power must last before it counts; 0 means 10 s.
	Delay time.Duration
}

func (p Power) sources() (list []power.Source, err error) {
	if p.Battery {
		list = append(list, power.Battery{Supplies: os.DirFS(power.SupplyDir)})
	}
	if p.UPS == "" {
		return list, nil
	}
	ups, err := power.ParseUPS(p.UPS)
	return append(list, ups), err
}

// demand is an evacuation request from one trigger: an operator, a local command or a power supply.
type demand struct {
	id       string // distinguishes it from the trigger's previous demand
	reason   string
	since    time.Time
	deadline time.Time
}

// demands combines all active evacuation requests. The zero value means none.
type demands struct {
	halfway  time.Time // jobs with checkpoints may try to finish until then
	deadline time.Time
	local    string     // the reasons of the local triggers
	order    *time.Time // the deadline of the operator's request, which identifies it
	ids      []string
}

// triggers tracks the evacuation request of each trigger: the operator, a local command or a power supply. They are
// kept apart so that one trigger cannot cancel another's request.
type triggers struct {
	changed chan struct{} // signaled after a change

	mu       sync.Mutex
	demands  map[string]demand
	warnings map[string]string
	order    *time.Time

	// These describe the last directives applied.
	incarnation, version uint64
	obeyed               time.Time
}

func newTriggers() *triggers {
	return &triggers{changed: make(chan struct{}, 1), demands: map[string]demand{}, warnings: map[string]string{}}
}

func (t *triggers) active() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.demands) > 0
}

// set replaces a trigger's evacuation request with d. If d has no reason, the request is withdrawn. The caller holds mu.
func (t *triggers) set(trigger string, d demand) {
	old, had := t.demands[trigger]
	switch {
	case d.reason == "" && !had, d.reason != "" && had && d.id == old.id:
		return
	case d.reason == "":
		delete(t.demands, trigger)
	default:
		t.demands[trigger] = d
	}
	retry.Wake(t.changed)
}

// setLocal replaces a local trigger's demand and warning, and reports whether the warning is new.
func (t *triggers) setLocal(trigger string, d demand, warning string) (fresh bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set(trigger, d)
	fresh = warning != "" && t.warnings[trigger] == ""
	if t.warnings[trigger] = handler.Cut(warning); warning == "" {
		delete(t.warnings, trigger)
	}
	return fresh
}

// obey applies the operator's evacuation request, or its absence, from the control plane's directives. Directives
// arrive by both heartbeat and long poll, possibly out of order, so it ignores a version lower than the last one
// applied. After callTimeout it accepts a lower version: that cannot be a late reply, so the session's numbering has
// restarted.
func (t *triggers) obey(incarnation uint64, d jobs.Directives, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if incarnation == t.incarnation && d.Version < t.version && now.Sub(t.obeyed) < callTimeout {
		return
	}
	t.incarnation, t.version, t.obeyed, t.order = incarnation, d.Version, now, nil
	var next demand
	if o := d.Evacuate; o != nil {
		t.order = &o.Deadline
		next = demand{id: o.Deadline.UTC().String(), reason: cmp.Or(o.Reason, "requested by an operator"), since: now, deadline: now.Add(o.Left.D())}
	}
	t.set(byOperator, next)
}

func (t *triggers) combined() demands {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := demands{order: t.order}
	var reasons []string
	for i, trigger := range slices.Sorted(maps.Keys(t.demands)) {
		d := t.demands[trigger]
		if half := d.since.Add(d.deadline.Sub(d.since) / 2); i == 0 || half.Before(all.halfway) {
			all.halfway = half
		}
		if i == 0 || d.deadline.Before(all.deadline) {
			all.deadline = d.deadline
		}
		if all.ids = append(all.ids, d.id); trigger != byOperator {
			reasons = append(reasons, d.reason)
		}
	}
	all.local = handler.Cut(strings.Join(reasons, "; "))
	return all
}

func (t *triggers) warned() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Values(t.warnings))
}

// openRequests reads the local evacuation requests before the first claim. It discards any request left over from the
// host's previous shutdown.
func (n *Node) openRequests() {
	if _, err := evacuation.Dir(n.conf.DataDir).End(evacuation.Shutdown); err != nil {
		n.log.Warn("cannot remove the request of the last shutdown; it will expire", slog.Any("error", err))
	}
	n.readRequests()
}

// readRequests reads the evacuation requests of local commands. After a read error, the previous request stands.
func (n *Node) readRequests() {
	for _, trigger := range []evacuation.Trigger{evacuation.Owner, evacuation.Shutdown} {
		now, d, warning := time.Now(), demand{}, ""
		r, ok, err := evacuation.Dir(n.conf.DataDir).Pending(trigger, now)
		if err != nil {
			d, warning = n.triggers.demandOf(string(trigger)), "cannot read a request to evacuate: "+err.Error()
		} else if ok {
			d = demand{id: r.ID, reason: r.Reason, since: now, deadline: now.Add(r.Deadline.Sub(now))}
		}
		if n.triggers.setLocal(string(trigger), d, warning) {
			n.log.Warn("cannot read a request to evacuate", slog.Any("error", err))
		}
	}
}

func (t *triggers) demandOf(trigger string) demand {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.demands[trigger]
}

// watchPower polls a power supply and requests an evacuation while power is lost, until ctx ends.
func (n *Node) watchPower(ctx context.Context, source power.Source) {
	m := power.Monitor{Name: source.String(), Delay: cmp.Or(n.conf.Power.Delay, power.DefaultDelay)}
	for {
		reading, err := source.Read(ctx)
		if ctx.Err() != nil {
			return
		}
		now := time.Now()
		s := m.Observe(now, reading, err)
		if n.triggers.setLocal(m.Name, demand{id: s.Deadline.String(), reason: s.Reason, since: now, deadline: s.Deadline}, s.Warning) {
			n.log.Warn("cannot read the power supply", slog.String("supply", m.Name), slog.Any("error", err))
		}
		if retry.Sleep(ctx, triggerInterval) != nil {
			return
		}
	}
}
