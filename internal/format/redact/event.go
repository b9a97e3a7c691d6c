package redact

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// This file decides what an event of the journal reveals. Every path out of the control plane
// uses it: the API, the ledger, the bus and ClickHouse. Each kind of entity has a rule, and
// the attrs of a kind without one are withheld.

// exportRule defines which attrs of an event are published. Paths are dot-separated.
type exportRule struct {
	// keep lists the only top-level attrs that are published; nil means all.
	keep []string
	// drop lists the paths to remove: hashes of secrets, and proofs of identity.
	drop []string
	// mask lists the paths of objects whose keys are published but whose values are hidden.
	mask []string
	// requests is set if the attrs may contain an action request; see [Requests].
	requests bool
}

// exports holds the rules by entity kind. A job's environment may contain secrets, and its spec hash would let an
// attacker confirm a guess at them. The hash of its project or changes gives access to those files.
var exports = map[string]exportRule{
	entropy.KindJob: {drop: []string{"spec_hash", "mail.body", "mail.key", "mail.key_sum", "mail.turn",
		"actor.claims", "actor.checksum", "delivery.changes.tree", "spec.project.tree"},
		mask: []string{"spec.env"}},
	jobs.KindArray:         {drop: []string{"spec_hash", "spec.project.tree"}, mask: []string{"spec.env"}},
	schedules.KindSchedule: {drop: []string{"spec.job.project.tree"}, mask: []string{"spec.job.env"}, requests: true},
	core.KindWorker:        {drop: []string{"registration.key_hash", "registration.nonce"}},
	core.KindToken: {keep: []string{"id", "role", "note", "created_at", "created_by", "expires_at",
		"max_uses", "worker", "reason", "principal", "name", "commands", "old_until", "level", "tenant"}},
	auth.KindEnrollment:    {keep: []string{"id", "version", "token", "hostname", "joined_at"}},
	service.KindPolicy:     {},
	actions.KindExecutor:   {},
	actions.KindAction:     {requests: true},
	actions.KindDeadLetter: {},
	auth.KindSecret:        {keep: []string{"tenant", "name", "principal"}},
	auth.KindKeyring:       {keep: []string{"keyring", "principal", "behind"}},
	auth.KindAuthority:     {},
	service.KindFailover:   {},
	jobs.KindActorKind:     {drop: []string{"spec.project.tree"}, mask: []string{"spec.env"}},
	jobs.KindAccount:       {},
}

// Known reports whether the given entity kind has a redaction rule.
func Known(kind string) bool {
	_, ok := exports[kind]
	return ok
}

// Attrs returns a journal event's attrs, redacted so that any reader of the event may see them.
func Attrs(e *entropy.Event) json.RawMessage {
	attrs := AttrsForRequester(e)
	if kind, _ := entropy.SplitEntity(e.EntityID); kind == actions.KindAction {
		return replies(attrs)
	}
	return attrs
}

// AttrsForRequester is like [Attrs], but keeps the replies of actors in an action's result.
func AttrsForRequester(e *entropy.Event) json.RawMessage {
	if len(e.Attrs) == 0 {
		return nil
	}
	kind, _ := entropy.SplitEntity(e.EntityID)
	if kind == entropy.KindJob && (e.Type == entropy.JobAssigned || e.Type == jobs.JobStarted) { // these describe only a lease
		return e.Attrs
	}
	rule, ok := exports[kind]
	if !ok {
		return Withheld("there is no rule for events of this kind", len(e.Attrs))
	}
	attrs := e.Attrs
	if e.Type == entropy.JobSucceeded && hasCallResult(attrs) {
		attrs = Drop(attrs, "result")
	}
	if kind == entropy.KindJob && !rule.touches(attrs) { // fast path: most events need no redaction
		return attrs
	}
	if rule.keep != nil {
		attrs = KeepOnly(attrs, rule.keep)
	}
	for _, p := range rule.drop {
		attrs = Drop(attrs, p)
	}
	for _, p := range rule.mask {
		attrs = Mask(attrs, p)
	}
	if rule.requests {
		if masked, changed := Requests(attrs); changed {
			attrs = Drop(masked, "digest") // the digest could confirm a guess at the hidden values
		}
	}
	if kind == actions.KindDeadLetter {
		attrs = edit(attrs, "letter.raw", encodedMessage)
	}
	return attrs
}

// hasCallResult reports whether attrs hold the result of a Python pool's call, which is as private as an artifact. Only
// a call has both a result and an exit code: other commands return no result, and handlers do not exit.
func hasCallResult(attrs json.RawMessage) bool {
	if !mayHave(attrs, "result") || !mayHave(attrs, "exit_code") {
		return false
	}
	exited := false
	if skim.Object(attrs, func(name, _ []byte) bool { exited = exited || string(name) == "exit_code"; return true }) {
		return exited
	}
	var fields map[string]json.RawMessage
	return json.Unmarshal(attrs, &fields) != nil || fields["exit_code"] != nil
}

// touches reports whether attrs may need redaction, because a path in r.drop or r.mask starts with one of its top-level keys.
func (r *exportRule) touches(attrs json.RawMessage) bool {
	return !skim.Object(attrs, func(name, _ []byte) bool {
		begins := func(path string) bool { return len(path) >= len(name) && path[:len(name)] == string(name) }
		return !slices.ContainsFunc(r.drop, begins) && !slices.ContainsFunc(r.mask, begins)
	})
}

// Reader is a caller of the API who reads events.
type Reader struct {
	core.Principal
	// Wrote reports whether the caller set the environment variables in an event.
	Wrote func(*entropy.Event) bool
}

// SeesAll reports whether a caller may see unredacted values that others set. Among users, only admins may. Callers
// that are not users always may: they either hold an admin token, or can access only their own records (for a job, also
// those of its descendants).
func SeesAll(who core.Principal) bool {
	return who.Role != core.RolePerson || who.Level == core.RoleAdmin
}

// Event returns a journal event as the reader may see it, and false if it is withheld entirely.
// The caller has already checked that the event's entity is within the reader's tenant.
func (r Reader) Event(e entropy.Event) (entropy.Event, bool) {
	if SeesAll(r.Principal) {
		return e, true
	}
	switch kind, id := entropy.SplitEntity(e.EntityID); kind {
	case core.KindToken, auth.KindEnrollment, auth.KindKeyring, auth.KindAuthority:
		return entropy.Event{}, false
	case auth.KindSecret:
		if !strings.HasPrefix(id, r.Tenant+"/") {
			return entropy.Event{}, false
		}
	}
	if public := Attrs(&e); !bytes.Equal(public, e.Attrs) && !r.Wrote(&e) {
		e.Attrs = public
	}
	return e, true
}
