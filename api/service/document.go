package service

import (
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
)

// NewDocument returns the document of an entity before its first event, or nil
// when the entity is of another kind. Every kind of document is named here.
func NewDocument(entity string) core.Document {
	switch kind, _ := core.SplitEntity(entity); kind {
	case KindPolicy:
		return new(Policy)
	case KindFailover:
		return new(failover)
	case jobs.KindArray:
		return new(jobs.Array)
	case schedules.KindSchedule:
		return new(schedules.Schedule)
	case core.KindToken:
		return new(auth.Token)
	case auth.KindEnrollment:
		return new(auth.Enrollment)
	case actions.KindAction:
		return new(actions.Action)
	case actions.KindDeadLetter:
		return new(actions.DeadLetter)
	case actions.KindExecutor:
		return new(actions.Announcement)
	case auth.KindKeyring:
		return new(auth.KeyringRecord)
	case auth.KindSecret:
		return new(auth.Secret)
	case auth.KindAuthority:
		return new(auth.AuthorityRecord)
	}
	return nil
}
