package mail

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	// shown limits each list of a [jobs.ActorView].
	shown = 10
	// searchedEvents limits the search for the rejections in a view, because the console repeats it.
	searchedEvents = 5000
)

// InspectActor implements [jobs.ActorService].
func (s *Service) InspectActor(ctx context.Context, id entropy.JobID) (v jobs.ActorView, _ error) {
	j, err := s.cfg.Jobs.FindJob(ctx, id)
	if err != nil {
		return v, err
	}
	if err := j.CheckMailbox(); err != nil || j.FilesDeletedAt != nil {
		return v, err
	}
	x, a := &inspection{s: s, job: j}, j.ActorRecord()
	x.LastError, x.Suspect = lastError(j), j.Suspect()
	if a.Saved > 0 {
		x.State = x.body(ctx, a.Saved, "")
	}
	for _, t := range a.Timers[:min(len(a.Timers), shown)] {
		x.Timers = append(x.Timers, jobs.MessageView{Timer: t.Name, At: t.At, Body: x.body(ctx, t.Version, t.Name)})
	}
	if j.Spec.Named != nil {
		h, _ := s.cfg.Turns.Whereabouts(ctx, j)
		x.Runner, err = h.Text, cmp.Or(x.addInbox(ctx), x.addRejectedTurns(ctx))
	} else {
		err = x.addMailbox(ctx)
	}
	return x.ActorView, cmp.Or(err, x.err)
}

// lastError returns the error of a failed turn, or else of the newest attempt that failed, was lost or was refused.
// It returns "" once the actor has recovered.
func lastError(j *entropy.Job) string {
	if text := j.ActorRecord().LastError; text != "" || j.Spec.Named != nil {
		return text
	}
	attempts := j.Attempts
	if j.State == entropy.Succeeded || j.Failures+j.Losses == 0 && !j.ActorHeld() { // progress resets the counts
		attempts = attempts[max(0, len(attempts)-1):]
	}
	for _, t := range slices.Backward(attempts) {
		if t.End == jobs.EndFailed || t.End == entropy.EndLost || t.End == jobs.EndReleased && t.Message != "" {
			return cmp.Or(t.Message, string(t.End))
		}
	}
	return ""
}

// inspection builds the view of one actor.
type inspection struct {
	jobs.ActorView
	s   *Service
	job *entropy.Job
	err error // the first error of body
}

// body returns the body in an event or, given a name, that of a timer which the event sets. It is nil if the event is gone.
func (x *inspection) body(ctx context.Context, version uint64, timer string) json.RawMessage {
	events, err := x.s.mailEvents(ctx, x.job.ID, version, version)
	if x.err = cmp.Or(x.err, err); len(events) == 0 {
		return nil
	}
	if timer == "" {
		return events[0].Body
	}
	for _, t := range events[0].Turn.Commit.Timers {
		if t.Name == timer {
			return t.Body
		}
	}
	return nil
}

// message describes the message that an event put into the mailbox.
func (x *inspection) message(ctx context.Context, e *mailEvent, rejection string) jobs.MessageView {
	m := jobs.MessageView{Number: e.Number, At: e.TS, Body: e.Body, Reason: rejection}
	if e.Turn != nil && e.Turn.Origin != nil {
		m.Timer = e.Turn.Origin.Timer
	} else if e.Delayed != 0 {
		m.Body = x.body(ctx, e.Delayed, "")
	}
	for _, t := range x.job.ActorRecord().TurnRecord().Fired {
		if t.Number == e.Number {
			m.Body = x.body(ctx, t.Version, t.Name)
		}
	}
	return m
}

// addMailbox adds the waiting and rejected messages of an actor without a name.
func (x *inspection) addMailbox(ctx context.Context) error {
	j, a := x.job, x.job.ActorRecord()
	var first []mailEvent // the oldest waiting messages so far, in order
	rejections, unseen := map[uint64]string{}, a.Gaps.Count(j.Mail().Last)-a.Gaps.Count(position(j))
	err := x.s.scanBackward(ctx, j, func(e mailEvent) bool {
		waits := e.Type == jobs.JobMessageReceived && e.Number > position(j)
		switch why := rejections[e.Number]; {
		case e.Rejected != "":
			rejections[e.Number] = e.Rejected
		case e.Type == jobs.JobMessageReceived && why != "" && len(x.Rejected) < shown:
			x.Rejected = append(x.Rejected, x.message(ctx, &e, why))
		case waits && why == "" && (j.State != entropy.Succeeded || e.Number > j.Received()):
			x.Waiting, first = x.Waiting+1, slices.Insert(first[:min(len(first), shown-1)], 0, e)
		}
		if waits {
			unseen--
		}
		return unseen > 0 || len(x.Rejected) < min(a.Rejected, shown) && j.Version-e.version < searchedEvents
	})
	for i := range first {
		x.Messages = append(x.Messages, x.message(ctx, &first[i], ""))
	}
	return err
}

// addInbox adds the waiting messages of a named actor.
func (x *inspection) addInbox(ctx context.Context) error {
	j, a := x.job, x.job.ActorRecord()
	if x.Waiting = int(a.Gaps.Count(j.Mail().Last) - a.Gaps.Count(position(j))); x.Waiting == 0 {
		return nil
	}
	return x.s.scanForward(ctx, j.ID, a.TurnRecord().Inbox, j.Version, func(e mailEvent) bool {
		if e.Type == jobs.JobMessageReceived && e.Number > position(j) {
			x.Messages = append(x.Messages, x.message(ctx, &e, ""))
		}
		return len(x.Messages) < min(x.Waiting, shown)
	})
}

// addRejectedTurns adds the rejected messages of a named actor. Each reason is in a later commit, unless that was pruned.
func (x *inspection) addRejectedTurns(ctx context.Context) error {
	versions := x.job.ActorRecord().TurnRecord().Rejected
	versions = versions[max(0, len(versions)-shown):]
	for _, version := range slices.Backward(versions) {
		var m jobs.MessageView
		err := x.s.scanForward(ctx, x.job.ID, version, min(version+uint64(searchedEvents/len(versions)), x.job.Version), func(e mailEvent) bool {
			if e.version == version && e.Type == jobs.JobMessageReceived {
				m = x.message(ctx, &e, "")
			} else if e.Type == jobs.JobTurnsCommitted {
				for _, r := range e.Turn.Commit.Replies {
					if r.Number == m.Number && r.Failed {
						m.Reason = "the ask failed, and can be repeated: " + r.Rejected
					} else if r.Number == m.Number {
						m.Reason = r.Rejected
					}
				}
			}
			return m.Number > 0 && m.Reason == ""
		})
		if err != nil {
			return err
		}
		if m.Number > 0 {
			x.Rejected = append(x.Rejected, m)
		}
	}
	return nil
}

// SkipMessage implements [jobs.ActorService].
func (s *Service) SkipMessage(ctx context.Context, id entropy.JobID, number uint64) error {
	j, err := s.cfg.Jobs.FindJob(ctx, id)
	if err = cmp.Or(err, s.cfg.Operations.Writable()); err != nil {
		return err
	}
	skip, rejected := jobs.SkipMail{Number: number, Principal: core.PrincipalFrom(ctx).String()}, false
	if j.Spec.Named != nil {
		if first := j.ActorRecord().Gaps.Next(position(j)); number > first && number <= j.Mail().Last {
			return entropy.Errorf(entropy.CodeConflict, "only the first waiting message of a named actor can be skipped, which is number %d", first)
		}
		_, err = s.askMailbox(ctx, id, turnbox.Skip(skip))
		return err
	}
	if number > position(j) {
		err = s.scanBackward(ctx, j, func(e mailEvent) bool {
			rejected = e.Number == number && e.Rejected != ""
			return !rejected && (e.Type != jobs.JobMessageReceived || e.Number > number)
		})
	}
	if err == nil && !rejected {
		_, err = s.cfg.Jobs.Command(ctx, id, &job.Command{Cmd: skip})
	}
	return err
}
