package disk

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/actorrows"
)

// measureAfter is how many bytes an actor may store before its history is measured again. The journal records no
// storage changes for a running job.
const measureAfter = 256 << 10

// history is the journal space of an actor's messages, replies, states and turns.
type history struct {
	Number  uint64 // the job's, because an ID can be reused
	Version uint64 // of the last event that was measured
	Bytes   int64
	Old     int64 // the part of Bytes that counts as unpruned, because mailSize does not include it
}

// historyOf measures a job's history. It reads only the new events, unless a prune has compacted the others.
func (u *update) historyOf(ctx context.Context, j *entropy.Job, compacted bool) history {
	journal := actorrows.Of(u.s.cfg.Jobs.Journal)
	if j.Mailbox == nil || journal == nil {
		return history{}
	}
	h := get[footprint](u.rows, jobKey(j.ID)).History
	if compacted || h.Number != j.Number {
		h = history{Number: j.Number}
	}
	n, err := journal.Size(ctx, j.ID, h.Version+1, j.Version)
	u.fail(err)
	h.Version, h.Bytes = j.Version, h.Bytes+n
	h.Old = max(0, h.Bytes-mailSize(j))
	return h
}

// ChargeHistory admits a reply, state or commit of the calling actor. These need no quota, because they free messages.
// They are refused only while too much of the tenant's data awaits a prune.
func (s Manager) ChargeHistory(ctx context.Context, id entropy.JobID, bytes int) error {
	tenant := core.PrincipalFrom(ctx).Within()
	if tenant != "" && s.limits(tenant).disk == 0 {
		return nil
	}
	err := s.chargeOwner(ctx, id, write{journaled: true,
		needs: func(*usage) int64 { return 0 },
		then:  func(a *account) error { return s.growHistory(ctx, a, id, int64(bytes)+messageOverhead) }})
	if entropy.ErrorCode(err) != entropy.CodeTooLarge {
		return err
	}
	if j, unread := s.cfg.Jobs.Journal.Job(ctx, id); unread != nil || !j.Persists() {
		wait := *entropy.AsError(err) // a failure could end the actor, so make the client repeat the call
		wait.Code = entropy.CodeOverloaded
		return &wait
	}
	return err
}

// growHistory notes that an actor's history is about to grow, and measures it when that is due.
func (s *Service) growHistory(ctx context.Context, a *account, id entropy.JobID, bytes int64) error {
	if s.limits(a.rows.tenant).disk == 0 {
		return nil
	}
	if a.unmeasured[id] += bytes; a.unmeasured[id] < measureAfter {
		return nil
	}
	s.weigh(context.WithoutCancel(ctx), a, jobKey(id))
	if a.rows.check() != nil {
		return s.load(ctx, a.rows.tenant, a, true)
	}
	return nil
}
