package api

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// A job's environment variables may hold secrets. Users see the values that they set themselves, and only the
// names of other variables. Admins see all values.

// shown returns a job redacted for the caller.
func (s *Server) shown(ctx context.Context, j *entropy.Job) *entropy.Job {
	return s.shownJob(ctx, s.conf.Service, j)
}

func (s *Server) shownJob(ctx context.Context, records rights.Records, j *entropy.Job) *entropy.Job {
	j = redactJob(ctx, records, j)
	erased := j != nil && j.FilesDeletedAt != nil
	if j != nil && j.Array != nil && sealed.Hashes(j.Spec.Env) != nil { // only its members record the deletion
		first, err := records.Job(ctx, entropy.MemberID(j.ID, j.Array.First))
		erased = err == nil && first.FilesDeletedAt != nil
	}
	return s.conf.Variables.Shown(j, erased)
}

func redactJob(ctx context.Context, records rights.Records, j *entropy.Job) *entropy.Job {
	j = hideChanges(ctx, records, j)
	who := core.PrincipalFrom(ctx)
	if j != nil && j.Spec.Named != nil && j.Actor != nil && !redact.SeesAll(who) && (who.Level == core.RoleViewer || who.Tenant != j.TenantName()) {
		j = new(*j)
		j.Actor = new(*j.Actor)
		j.Actor.LastError, j.Actor.Turns = "", nil // a turn's error may quote a message
	}
	if j == nil || len(j.Spec.Env)+len(j.Edits) == 0 || redact.SeesAll(who) {
		return j
	}
	own := rights.SetVariables(ctx, records, who, j)
	if own && j.ActorRecord().Takeover == nil { // after a takeover, the earlier specs hold another user's variables
		return j
	}
	c := *j
	c.SpecHash = "" // the hash could be used to verify a guessed value
	if !own {
		c.Spec.Env = hide(j.Spec.Env)
	}
	if j.Submitted != nil {
		c.Submitted, c.Edits = new(*j.Submitted), slices.Clone(j.Edits)
		c.Submitted.Env = hide(c.Submitted.Env)
		for i := range c.Edits {
			c.Edits[i].Change.Set.Env = hide(c.Edits[i].Change.Set.Env)
		}
	}
	return &c
}

func (s *Server) shownAll(ctx context.Context, jobs []*entropy.Job) []*entropy.Job {
	jobs, records := slices.Clone(jobs), &rights.Memo{Records: s.conf.Service}
	for i := range jobs {
		jobs[i] = s.shownJob(ctx, records, jobs[i])
	}
	return jobs
}

func (s *Server) shownSchedule(ctx context.Context, x entropy.ScheduleInfo) entropy.ScheduleInfo {
	if who := core.PrincipalFrom(ctx); !redact.SeesAll(who) && !rights.Is(who, x.Author().Principal, x.Author().At) {
		x.Job.Env = hide(x.Job.Env)
		hideProject(&x.Job)
		x.Action, _ = redact.Requests(x.Action)
	}
	x.Job = s.conf.Variables.Shown(&entropy.Job{Spec: x.Job}, false).Spec
	return x
}

// shownAction returns an action redacted for the caller. A producer gets another's action if it repeats the request.
// Replaying an action gives no right to its reply.
func shownAction(ctx context.Context, x entropy.ActionInfo) entropy.ActionInfo {
	who := core.PrincipalFrom(ctx)
	switch {
	case !rights.IsAdmin(who) && (!rights.Requested(who, &x.Action) || sendactor.ReplayOf(x.Request) != ""):
		x.Action = *redact.ActionReplies(redact.Action(&x.Action))
	case !redact.SeesAll(who) && !rights.WroteAction(who, &x.Action):
		x.Action = *redact.Action(&x.Action)
	}
	x.Status = x.Describe()
	return x
}

// shownSuggestion returns a rule's suggestion redacted for the caller.
func shownSuggestion(ctx context.Context, s entropy.Suggestion) entropy.Suggestion {
	if redact.SeesAll(core.PrincipalFrom(ctx)) {
		return s
	}
	return redact.Suggestion(s)
}

// shownLetter returns a dead letter redacted for the caller.
func shownLetter(ctx context.Context, d *entropy.DeadLetter) *entropy.DeadLetter {
	if d == nil || redact.SeesAll(core.PrincipalFrom(ctx)) {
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
	for name, value := range env {
		if !rights.IsPublicVariable(name) {
			value = redact.Hidden
		}
		masked[name] = value
	}
	return masked
}

// reader returns a [redact.Reader] that redacts events for the caller.
func (s *Server) reader(ctx context.Context) redact.Reader {
	who := core.PrincipalFrom(ctx)
	return redact.Reader{Principal: who, Wrote: func(e *entropy.Event) bool {
		switch kind, id := entropy.SplitEntity(e.EntityID); kind {
		case entropy.KindJob, jobs.KindArray:
			j, err := s.conf.Service.Job(ctx, entropy.JobID(id))
			if err != nil || e.TS.Before(j.OwnedSince()) { // older events: a pruned job had this ID, or the job had another owner
				return false
			}
			if e.Type == entropy.JobEvidence { // it has no variables, but may have the hash of the job's changes
				own, _ := rights.Owns(ctx, s.conf.Service, who, j)
				return own
			}
			return rights.SetVariables(ctx, s.conf.Service, who, j)
		case schedules.KindSchedule:
			x, err := s.scheduleOf(ctx, id)
			return err == nil && rights.Is(who, x.Author().Principal, x.Author().At) && e.Version >= x.Author().Version
		case jobs.KindActorKind:
			var k jobs.ActorKind
			return json.Unmarshal(e.Attrs, &k) == nil && rights.Is(who, k.Owner, k.OwnedSince)
		case actions.KindAction:
			x, err := s.conf.Service.Action(ctx, entropy.ActionID(id))
			return err == nil && !e.TS.Before(x.CreatedAt) && rights.WroteAction(who, &x.Action)
		}
		return false
	}}
}

// readLedger returns a page of the ledger, redacted for the caller. If some events are hidden from the caller, it reads
// more to fill the page, so only the last page is short.
func (s *Server) readLedger(ctx context.Context, in entropy.IngestService, f entropy.LedgerFilter) (analysis.LedgerPage, error) {
	reader := s.reader(ctx)
	page, err := in.Ledger(ctx, f)
	if err != nil || redact.SeesAll(reader.Principal) {
		return page, err
	}
	shown := analysis.LedgerPage{Entries: []analysis.LedgerEntry{}, Next: page.Next}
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
			return analysis.LedgerPage{}, err
		}
	}
	return shown, nil
}

// shownEntry redacts an entry of the ledger, and reports whether the reader may see it.
func shownEntry(reader redact.Reader, entry *analysis.LedgerEntry) bool {
	journaled := entry.Origin == analysis.OriginJournal
	if !journaled && !bytes.Contains(entry.Event, []byte(analysis.SuggestedType)) {
		return true
	}
	var e entropy.Event
	if json.Unmarshal(entry.Event, &e) != nil {
		return false
	}
	ok := true
	if journaled {
		e, ok = reader.Event(e)
	} else {
		e.Attrs = redact.Finding(&e)
	}
	text, err := json.Marshal(&e)
	entry.Event = text
	return ok && err == nil
}
