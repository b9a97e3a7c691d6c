package api

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/rights"
)

func (s *Server) explainAction(w *response, r *http.Request) error {
	id, err := actionID(r)
	if err := cmp.Or(err, noQuery(r)); err != nil {
		return err
	}
	if err := s.mayFollow(r.Context(), id); err != nil {
		return err
	}
	return w.result(s.conf.Service.ExplainAction(r.Context(), id))
}

// requestAction passes the request's JSON to the service unchanged, so unknown fields are preserved. With the wait
// parameter, it responds when the action ends or the wait times out.
func (s *Server) requestAction(w *response, r *http.Request) error {
	var body actionBody
	q := newQuery(r)
	wait := q.wait("wait")
	if err := cmp.Or(q.err(), readJSON(w, r, actions.MaxActionSize+smallBody, &body.envelope), applyIdempotencyKey(r, &body)); err != nil {
		return err
	}
	result, err := s.conf.Service.RequestAction(r.Context(), entropy.ActionRequest{Envelope: body.envelope})
	if err != nil {
		return err
	}
	if who := core.PrincipalFrom(r.Context()); who.Within() != "" && !rights.Requested(who, &result.Action.Action) {
		return entropy.Errorf(entropy.CodeConflict, "another user has already requested an action with this ID or idempotency key").
			WithHint("choose a different one, or omit it")
	}
	w.Header().Set("Location", "/v1/actions/"+url.PathEscape(string(result.Action.ID)))
	if wait > 0 && !result.Action.State.Terminal() {
		info, err := s.conf.Service.WaitAction(r.Context(), result.Action.ID, wait)
		if err == nil {
			result.Action = info
		} // if the wait fails, still report that the action was recorded
	}
	result.Action = shownAction(r.Context(), result.Action)
	return answer(w, http.StatusOK, result)
}

func (s *Server) listActions(w *response, r *http.Request) error {
	q := newQuery(r)
	f := entropy.ActionFilter{Command: q.text("command"), Tenant: q.text("tenant"), Target: q.text("entity_id"), CorrelationID: q.text("correlation_id"),
		Limit: int(q.number("limit", 0, entropy.MaxBatch)), Cursor: q.text("cursor")}
	for _, v := range q.all("state") {
		for name := range strings.SplitSeq(v, ",") {
			state, err := actions.ParseActionState(name)
			if err != nil {
				q.bad("unknown state %.40q", name)
			}
			f.States = append(f.States, state)
		}
	}
	if err := q.err(); err != nil {
		return err
	}
	page, err := s.ownActions(r.Context(), f)
	if err != nil {
		return err
	}
	if page.Actions == nil {
		page.Actions = []*actions.Action{}
	}
	who := core.PrincipalFrom(r.Context())
	for i, a := range page.Actions {
		summary := *a
		if !redact.SeesAll(who) && who.Within() == "" { // hide every digest: a summary does not show whether the hashed request has environment variables
			summary.Digest = ""
		}
		summary.Status, page.Actions[i] = a.Describe(), &summary
	}
	return answer(w, http.StatusOK, page)
}

// actionID returns the action ID from the request path.
func actionID(r *http.Request) (entropy.ActionID, error) {
	id := r.PathValue("id")
	return entropy.ActionID(id), core.ValidateID("action id", id)
}

// mayFollow returns an error unless the caller may see the action. Producers and users can see only their own
// actions, and cannot tell whether others exist.
func (s *Server) mayFollow(ctx context.Context, id entropy.ActionID) error {
	who := core.PrincipalFrom(ctx)
	if who.Role != core.RoleProducer && who.Within() == "" {
		return nil
	}
	a, err := s.conf.Service.Action(ctx, id)
	if entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil && !rights.Requested(who, &a.Action) {
		return entropy.Errorf(entropy.CodeNotFound, "action %.64s not found among your requests", id).WithHint("an operator can see all actions")
	}
	return err
}

// getAction responds with one action. With the wait parameter, it first waits for the action to end. If the
// client accepts a stream, it instead streams the action's events until the action ends.
func (s *Server) getAction(w *response, r *http.Request) error {
	id, err := actionID(r)
	if err == nil {
		err = s.mayFollow(r.Context(), id)
	}
	if err == nil && acceptsStream(r) {
		return s.streamAction(w, r, id)
	}
	q := newQuery(r)
	wait := q.wait("wait")
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	var info entropy.ActionInfo
	if wait > 0 {
		info, err = s.conf.Service.WaitAction(r.Context(), id, wait)
	} else {
		info, err = s.conf.Service.Action(r.Context(), id)
	}
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, shownAction(r.Context(), info))
}

// streamAction streams an action's events, from the beginning or from Last-Event-ID.
func (s *Server) streamAction(w *response, r *http.Request, id entropy.ActionID) error {
	f := entropy.EventFilter{Entity: core.Entity(actions.KindAction, string(id))}
	if err := noQuery(r); err != nil {
		return err
	}
	if _, err := s.conf.Service.Action(r.Context(), id); err != nil {
		return err
	}
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		pos, err := core.ParsePosition(last)
		if err != nil {
			return err
		}
		f.After = pos
	}
	return s.streamEvents(w, r, f, func(typ string) bool {
		return typ == actions.ActionSucceededType || typ == actions.ActionFailedType || typ == actions.ActionCanceledType
	})
}

func (s *Server) setAction(w *response, r *http.Request) error {
	id, err := actionID(r)
	if err != nil {
		return err
	}
	verb := entropy.ActionVerb(r.PathValue("verb"))
	if verb != actions.ActionApprove && verb != actions.ActionReject && verb != actions.ActionCancel {
		return entropy.Errorf(entropy.CodeNotFound, "unknown operation %.40q for an action", string(verb)).WithHint("use approve, reject or cancel")
	}
	if who := core.PrincipalFrom(r.Context()); verb != actions.ActionCancel && (who.Role == core.RoleProducer || who.Within() != "") {
		return refused(who, string(verb)+" actions")
	}
	op, err := operation(w, r)
	if err := cmp.Or(s.mayFollow(r.Context(), id), err); err != nil {
		return err
	}
	info, err := s.conf.Service.SetAction(r.Context(), id, verb, op)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, shownAction(r.Context(), info))
}

func (s *Server) listDeadLetters(w *response, r *http.Request) error {
	q := newQuery(r)
	f := entropy.DeadLetterFilter{All: q.flag("all"), Command: q.text("command"), Limit: int(q.number("limit", 0, entropy.MaxBatch)), Cursor: q.text("cursor")}
	if err := q.err(); err != nil {
		return err
	}
	page, err := s.conf.Service.DeadLetters(r.Context(), f)
	if err != nil {
		return err
	}
	if page.Letters == nil {
		page.Letters = []*entropy.DeadLetter{}
	}
	for i, d := range page.Letters {
		page.Letters[i] = shownLetter(r.Context(), d)
	}
	return answer(w, http.StatusOK, page)
}

// deadLetterID returns the dead letter ID from the request path.
func deadLetterID(r *http.Request) (string, error) {
	id := r.PathValue("id")
	return id, core.ValidateID("dead letter", id)
}

func (s *Server) getDeadLetter(w *response, r *http.Request) error {
	id, err := deadLetterID(r)
	if err := cmp.Or(err, noQuery(r)); err != nil {
		return err
	}
	d, err := s.conf.Service.DeadLetter(r.Context(), id)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, shownLetter(r.Context(), d))
}

// deadLetterOperation returns the dead letter ID from the path and the operation from the body.
func deadLetterOperation(w *response, r *http.Request) (id string, op entropy.Operation, err error) {
	if id, err = deadLetterID(r); err == nil {
		op, err = operation(w, r)
	}
	return id, op, err
}

func (s *Server) replayDeadLetter(w *response, r *http.Request) error {
	id, op, err := deadLetterOperation(w, r)
	if err != nil {
		return err
	}
	replay := s.conf.Service.ReplayDeadLetter
	if strings.HasSuffix(r.URL.Path, "/force-replay") {
		replay = s.conf.Service.ForceReplay
	}
	result, err := replay(r.Context(), id, op)
	if err != nil {
		return err
	}
	result.Action = shownAction(r.Context(), result.Action)
	return answer(w, http.StatusOK, result)
}

func (s *Server) dropDeadLetter(w *response, r *http.Request) error {
	id, op, err := deadLetterOperation(w, r)
	if err != nil {
		return err
	}
	d, err := s.conf.Service.DropDeadLetter(r.Context(), id, op)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, shownLetter(r.Context(), d))
}
