package mail

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// scanPiece is how many events a scan reads at once.
const scanPiece = 128

// mailEvent is an event that has mail attributes.
type mailEvent struct {
	jobs.JobEvent
	*jobs.MailAttrs
	version uint64
}

// mailEvents returns the mailbox events in a range of versions. It reads the journal directly, so that a long scan does
// not delay the actor.
func (s *Service) mailEvents(ctx context.Context, id entropy.JobID, first, last uint64) (events []mailEvent, _ error) {
	raw, err := s.cfg.Events(ctx, id, first, last)
	for i := 0; i < len(raw) && err == nil; i++ {
		var e jobs.JobEvent
		if e, err = jobs.DecodeJobEvent(raw[i]); e.Attrs.Mail != nil {
			events = append(events, mailEvent{e, e.Attrs.Mail, raw[i].Version})
		}
	}
	return events, err
}

// eventAt returns the mailbox event with the given version.
func (s *Service) eventAt(ctx context.Context, id entropy.JobID, version uint64) (*mailEvent, error) {
	switch events, err := s.mailEvents(ctx, id, version, version); {
	case err != nil:
		return nil, err
	case len(events) > 0:
		return &events[0], nil
	}
	return nil, entropy.Errorf(entropy.CodeConflict, "event %d of job %s, which holds a message or its state, is no longer stored", version, id)
}

// scanForward calls more for the mailbox events in a range of versions, until it returns false.
func (s *Service) scanForward(ctx context.Context, id entropy.JobID, first, last uint64, more func(mailEvent) bool) error {
	for ; first <= last; first += scanPiece {
		events, err := s.mailEvents(ctx, id, first, min(first+scanPiece-1, last))
		if err != nil || slices.ContainsFunc(events, func(e mailEvent) bool { return !more(e) }) {
			return err
		}
	}
	return nil
}

// scanBackward calls more for a job's mailbox events, the newest first, until it returns false.
func (s *Service) scanBackward(ctx context.Context, j *entropy.Job, more func(mailEvent) bool) error {
	for last := j.Version; last > 0; last -= min(last, scanPiece) {
		events, err := s.mailEvents(ctx, j.ID, last-min(last, scanPiece)+1, last)
		if slices.Reverse(events); err != nil || slices.ContainsFunc(events, func(e mailEvent) bool { return !more(e) }) {
			return err
		}
	}
	return nil
}

// position returns the number of the last message that a new attempt would not receive.
func position(j *entropy.Job) uint64 { return max(j.Mail().Done, j.ActorRecord().Through) }
