package api

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// The values of a job's environment variables may be secrets. A person sees those that
// they have set, and of others the names; an admin sees all.

// maxRetries bounds how far back it is looked who set the variables of a retried job.
const maxRetries = 100

// hasSet reports whether the caller set all variables of a job: the caller submitted it, or wrote
// its schedule, and made every retry that changed them.
func (s *Server) hasSet(ctx context.Context, j *entropy.Job) bool {
	who := entropy.PrincipalFrom(ctx).String()
	for range maxRetries {
		if j.Spec.RetryOf == "" {
			break
		}
		old, err := s.conf.Service.Job(ctx, j.Spec.RetryOf)
		if err != nil || old.CreatedAt.After(j.CreatedAt) { // the original was pruned, and its ID may be in use again
			return false
		}
		if changed := !maps.Equal(old.Spec.Env, j.Spec.Env); changed && (j.Principal != who || len(old.Spec.Env) == 0) {
			return j.Principal == who
		}
		j = old
	}
	if j.Spec.RetryOf != "" {
		return false
	}
	name, scheduled := j.Spec.Labels[entropy.LabelSchedule]
	_, timed := j.Spec.Env[entropy.EnvScheduledAt]
	_, fired := j.Spec.Env[entropy.EnvFiredBy]
	if !scheduled || j.Spec.Env[entropy.EnvSchedule] != name || fired || timed && strings.HasPrefix(j.Principal, string(entropy.RolePerson)+":") {
		return j.Principal == who
	}
	// Earlier releases recorded the schedule, or whoever fired it, in place of its author. The
	// job may be older than the current author's definition.
	x, err := s.conf.Service.Schedule(ctx, j.TenantName()+"/"+name, 0)
	if err == nil && j.Spec.Array != nil { // the members of a large array are created later
		j, err = s.conf.Service.Job(ctx, j.Spec.Array.Of)
	}
	return err == nil && x.Author().Principal == who && !j.CreatedAt.Before(x.Author().At)
}

// shown returns a job as the caller may see it.
func (s *Server) shown(ctx context.Context, j *entropy.Job) *entropy.Job {
	if j == nil || len(j.Spec.Env) == 0 || redact.SeesAll(entropy.PrincipalFrom(ctx)) || s.hasSet(ctx, j) {
		return j
	}
	c := *j
	c.Spec.Env, c.SpecHash = hide(j.Spec.Env), "" // the hash would confirm a guess
	return &c
}

func (s *Server) shownAll(ctx context.Context, jobs []*entropy.Job) []*entropy.Job {
	jobs = slices.Clone(jobs)
	for i := range jobs {
		jobs[i] = s.shown(ctx, jobs[i])
	}
	return jobs
}

func shownSchedule(ctx context.Context, x entropy.ScheduleInfo) entropy.ScheduleInfo {
	if who := entropy.PrincipalFrom(ctx); !redact.SeesAll(who) && x.Author().Principal != who.String() {
		x.Job.Env = hide(x.Job.Env)
		x.Action, _ = redact.Requests(x.Action)
	}
	return x
}

// shownAction returns an action as the caller may see it.
func shownAction(ctx context.Context, x entropy.ActionInfo) entropy.ActionInfo {
	if who := entropy.PrincipalFrom(ctx); !redact.SeesAll(who) && !wroteAction(who, &x.Action) {
		x.Action = *redact.Action(&x.Action)
	}
	return x
}

// wroteAction reports whether a caller wrote an action's arguments. Whoever replays a dead
// letter or fires a schedule is the principal of a request that another user wrote; such a
// request names its cause or its schedule.
func wroteAction(who entropy.Principal, a *entropy.Action) bool {
	var e entropy.Event
	return a.Principal == who.String() && a.CausationID == "" && json.Unmarshal(a.Request, &e) == nil && e.Source.NS["schedule"] == ""
}

// shownLetter returns a dead letter as the caller may see it.
func shownLetter(ctx context.Context, d *entropy.DeadLetter) *entropy.DeadLetter {
	if d == nil || redact.SeesAll(entropy.PrincipalFrom(ctx)) {
		return d
	}
	c := *d
	c.Raw = redact.Message(d.Raw)
	return &c
}

func hide(env map[string]string) map[string]string {
	if env == nil {
		return nil
	}
	masked := make(map[string]string, len(env))
	for k := range env {
		masked[k] = redact.Hidden
	}
	return masked
}

// reader returns the caller as a reader of events.
func (s *Server) reader(ctx context.Context) redact.Reader {
	who := entropy.PrincipalFrom(ctx)
	return redact.Reader{Principal: who, Wrote: func(e *entropy.Event) bool {
		switch kind, id := entropy.SplitEntity(e.EntityID); kind {
		case entropy.KindJob, entropy.KindArray:
			j, err := s.conf.Service.Job(ctx, entropy.JobID(id))
			return err == nil && !e.TS.Before(j.CreatedAt) && s.hasSet(ctx, j) // a pruned job may have had the ID
		case entropy.KindSchedule:
			x, err := s.scheduleOf(ctx, id)
			return err == nil && x.Author().Principal == who.String() && e.Version >= x.Author().Version
		case entropy.KindAction:
			x, err := s.conf.Service.Action(ctx, entropy.ActionID(id))
			return err == nil && !e.TS.Before(x.CreatedAt) && wroteAction(who, &x.Action)
		}
		return false
	}}
}

// readLedger returns a page of the ledger as the caller may see it. It is short only at the
// ledger's end, however many events are withheld.
func (s *Server) readLedger(ctx context.Context, in entropy.IngestService, f entropy.LedgerFilter) (entropy.LedgerPage, error) {
	reader := s.reader(ctx)
	page, err := in.Ledger(ctx, f)
	if err != nil || redact.SeesAll(reader.Principal) {
		return page, err
	}
	shown := entropy.LedgerPage{Entries: []entropy.LedgerEntry{}, Next: page.Next}
	for want := len(page.Entries); len(page.Entries) > 0; {
		for _, entry := range page.Entries {
			if shownEntry(reader, &entry) {
				shown.Entries = append(shown.Entries, entry)
			}
		}
		if shown.Next = page.Next; len(shown.Entries) == want {
			break
		}
		f.After, f.Limit = page.Next, want-len(shown.Entries)
		if page, err = in.Ledger(ctx, f); err != nil {
			return entropy.LedgerPage{}, err
		}
	}
	return shown, nil
}

// shownEntry redacts an entry of the ledger, and reports whether the reader may see it.
func shownEntry(reader redact.Reader, entry *entropy.LedgerEntry) bool {
	if entry.Origin != entropy.OriginJournal {
		return true
	}
	var e entropy.Event
	if json.Unmarshal(entry.Event, &e) != nil {
		return false
	}
	e, ok := reader.Event(e)
	text, err := json.Marshal(&e)
	entry.Event = text
	return ok && err == nil
}

// noneHidden refuses a spec that was copied from what is not shown.
func noneHidden(spec *entropy.JobSpec) error {
	var hidden []string
	for k, v := range spec.Env {
		if v == redact.Hidden {
			hidden = append(hidden, k)
		}
	}
	if len(hidden) == 0 {
		return nil
	}
	slices.Sort(hidden)
	return entropy.Errorf(entropy.CodeInvalid, "the value of environment variable %.200s is hidden because another user set it", strings.Join(hidden, ", ")).
		WithHint("give each a value with --env NAME=VALUE; to rerun a job unchanged, use entropy retry")
}
