package actions

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
)

// Dead letters need no actor, because each changes only once. If two changes race, the second gets a journal conflict
// and is retried against the new state.

// ErrFull means that the limit on unprocessable messages is reached.
var ErrFull = entropy.Errorf(entropy.CodeOverloaded, "too many unprocessable messages (%d) in the dead-letter queue", maxUnprocessable).
	WithHint("list them with entropy dlq ls, and drop those that you do not need")

// deadLetter records a message that could not be processed. The same message is
// recorded once.
func (s *Service) deadLetter(ctx context.Context, subject string, raw []byte, why error) error {
	d := actions.NewDeadLetter(subject, raw, why)
	if d.Sender = s.senderOf(ctx, raw); d.Sender != "" {
		d.ID = "msg-" + scoped(d.Sender, d.ID)
	}
	entity := core.Entity(actions.KindDeadLetter, d.ID)
	if _, err := s.cfg.Journal.Document(ctx, entity); entropy.ErrorCode(err) != entropy.CodeNotFound {
		return err
	}
	if s.backlog.letters.Load() >= maxUnprocessable {
		return ErrFull
	}
	events, err := d.Add(s.cfg.Clock.Now())
	if err != nil {
		return err
	}
	next, err := (*entropy.DeadLetter)(nil).Next(events)
	if err != nil {
		return err
	}
	_, err = s.cfg.Journal.Append(ctx, core.Change{Entity: entity, Events: events, State: next})
	if entropy.ErrorCode(err) == entropy.CodeConflict {
		return nil // a concurrent call has recorded the same message
	}
	return err
}

// TakeDeadLetter records a message that the transport has given up on, because its handler kept failing. The same
// message is recorded only once. It returns actors.ErrDeadLettersFull if there are too many.
func (s *Service) TakeDeadLetter(ctx context.Context, subject string, raw []byte, reason string) error {
	if err := s.cfg.Operations.Writable(); err != nil {
		return err
	}
	return s.deadLetter(ctx, subject, raw, entropy.Errorf(entropy.CodeInternal, "%s", reason))
}

// errEnough ends a walk over dead letters.
var errEnough = errors.New("enough")

// DeadLetters implements entropy.Service.
func (s *Service) DeadLetters(ctx context.Context, f entropy.DeadLetterFilter) (entropy.DeadLetterPage, error) {
	if f.Limit < 0 {
		return entropy.DeadLetterPage{}, entropy.Errorf(entropy.CodeInvalid, "limit must not be negative")
	}
	letters := []*entropy.DeadLetter{}
	err := s.cfg.Journal.Documents(ctx, actions.KindDeadLetter, func(doc core.Document) error {
		d := *doc.(*entropy.DeadLetter)
		if !f.Selects(&d) {
			return nil
		}
		if d.Raw = nil; len(letters) > entropy.MaxBatch {
			return errEnough
		}
		letters = append(letters, &d)
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return entropy.DeadLetterPage{}, err
	}
	shown := page(letters, f.Limit)
	for i, d := range shown.Letters {
		if shown.Letters[i], err = s.withOutcome(ctx, d); err != nil {
			return entropy.DeadLetterPage{}, err
		}
	}
	return shown, nil
}

// withOutcome adds the later outcome of a dead letter's action, if the action still exists.
func (s *Service) withOutcome(ctx context.Context, d *entropy.DeadLetter) (*entropy.DeadLetter, error) {
	if d.Action == "" {
		return d, nil
	}
	switch a, err := s.action(ctx, d.Action); entropy.ErrorCode(err) {
	case "":
		return d.WithOutcome(a), nil
	case entropy.CodeNotFound:
		return d, nil
	default:
		return nil, err
	}
}

// DeadLetter implements entropy.Service.
func (s *Service) DeadLetter(ctx context.Context, id string) (*entropy.DeadLetter, error) {
	d, err := s.storedLetter(ctx, id)
	if err != nil {
		return nil, err
	}
	return s.withOutcome(ctx, d)
}

// storedLetter reads a dead letter from the journal.
func (s *Service) storedLetter(ctx context.Context, id string) (*entropy.DeadLetter, error) {
	if err := core.ValidateID("dead letter", id); err != nil {
		return nil, err
	}
	d, err := s.cfg.Journal.Document(ctx, core.Entity(actions.KindDeadLetter, id))
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil, entropy.Errorf(entropy.CodeNotFound, "dead letter %s not found", id).WithHint("list dead letters with entropy dlq ls")
	}
	if err != nil {
		return nil, err
	}
	return d.(*entropy.DeadLetter), nil
}

// changeDeadLetter commits the events that decide returns for a dead letter. It retries once after a conflict.
func (s *Service) changeDeadLetter(ctx context.Context, id string, decide func(*entropy.DeadLetter) ([]entropy.Event, error)) (*entropy.DeadLetter, error) {
	for again := false; ; again = true {
		d, err := s.storedLetter(ctx, id)
		if err != nil {
			return nil, err
		}
		events, err := decide(d)
		if err != nil || len(events) == 0 {
			return d, err
		}
		next, err := d.Next(events)
		if err != nil {
			return nil, err
		}
		_, err = s.cfg.Journal.Append(ctx, core.Change{Entity: core.Entity(actions.KindDeadLetter, id),
			Expected: d.Version, Before: d, Events: events, State: next})
		if err == nil {
			return next, nil
		}
		if entropy.ErrorCode(err) != entropy.CodeConflict || again {
			return nil, err
		}
	}
}

// DropDeadLetter implements entropy.Service.
func (s *Service) DropDeadLetter(ctx context.Context, id string, op entropy.Operation) (*entropy.DeadLetter, error) {
	if err := s.cfg.Operations.Writable(); err != nil {
		return nil, err
	}
	return s.changeDeadLetter(ctx, id, func(d *entropy.DeadLetter) ([]entropy.Event, error) {
		return d.Drop(core.PrincipalFrom(ctx).String(), op, s.cfg.Clock.Now())
	})
}

// ReplayDeadLetter implements entropy.Service.
func (s *Service) ReplayDeadLetter(ctx context.Context, id string, op entropy.Operation) (entropy.ActionResult, error) {
	return s.replay(ctx, id, op, false)
}

// ForceReplay implements entropy.Service.
func (s *Service) ForceReplay(ctx context.Context, id string, op entropy.Operation) (entropy.ActionResult, error) {
	return s.replay(ctx, id, op, true)
}

// replay requests a dead letter's action again. It makes the request before it records the replay, so that a repeated
// call finds the action by its ID.
func (s *Service) replay(ctx context.Context, id string, op entropy.Operation, force bool) (entropy.ActionResult, error) {
	d, err := s.storedLetter(ctx, id)
	if err != nil {
		return entropy.ActionResult{}, err
	}
	var a *actions.Action
	if d.Action != "" {
		if a, err = s.action(ctx, d.Action); err != nil {
			return entropy.ActionResult{}, err
		}
	}
	if _, err := d.Replayed("", "", op, s.cfg.Clock.Now()); err != nil {
		return entropy.ActionResult{}, err
	}
	if err := d.CheckReplay(a); err != nil && !force {
		return entropy.ActionResult{}, err
	}
	r, err := d.ReplayRequest(a)
	if err != nil {
		return entropy.ActionResult{}, err
	}
	requester := core.PrincipalFrom(ctx)
	if role, name, ok := strings.Cut(d.Sender, ":"); ok {
		requester = core.Principal{Role: core.Role(role), Name: name}
	}
	result, err := s.RequestAction(core.WithPrincipal(ctx, requester), r)
	if err != nil {
		return result, err
	}
	_, err = s.changeDeadLetter(ctx, id, func(d *entropy.DeadLetter) ([]entropy.Event, error) {
		return d.Replayed(result.Action.ID, core.PrincipalFrom(ctx).String(), op, s.cfg.Clock.Now())
	})
	return result, err
}

// page truncates a list of dead letters to one page.
func page(letters []*entropy.DeadLetter, limit int) entropy.DeadLetterPage {
	limit = min(cmp.Or(limit, 100), entropy.MaxBatch)
	if len(letters) <= limit {
		return entropy.DeadLetterPage{Letters: letters}
	}
	return entropy.DeadLetterPage{Letters: letters[:limit], Next: letters[limit-1].ID}
}
