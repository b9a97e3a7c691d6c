package api

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/redact"
)

// The values of a job's environment variables may be secrets. A person sees those that
// they have set, and of others the names; an admin sees all.

// seesAll reports whether the caller sees what others have set.
func seesAll(who entropy.Principal) bool {
	return who.Role != entropy.RolePerson || who.Level == entropy.RoleAdmin
}

// maxRetries bounds how far back it is looked who set the variables of a retried job.
const maxRetries = 100

// hasSet reports whether the caller has set the variables of a job. Who runs another's job
// again has not; a schedule's jobs have those of who made it.
func (s *Server) hasSet(ctx context.Context, j *entropy.Job) bool {
	for range maxRetries {
		if j.Spec.RetryOf == "" {
			break
		}
		old, err := s.conf.Service.Job(ctx, j.Spec.RetryOf)
		if err != nil {
			return false
		}
		j = old
	}
	by := j.Principal
	if name, ok := strings.CutPrefix(by, entropy.KindSchedule+":"); ok {
		x, err := s.conf.Service.Schedule(ctx, name, 0)
		if err != nil {
			return false
		}
		// An earlier job may have the variables of another author of the schedule.
		nominal, err := time.Parse(time.RFC3339, j.Spec.Env[entropy.EnvScheduledAt])
		if err != nil || nominal.Before(x.Author().At) {
			return false
		}
		by = x.Author().Principal
	}
	return j.Spec.RetryOf == "" && by == entropy.PrincipalFrom(ctx).String()
}

// shown returns a job as the caller may see it.
func (s *Server) shown(ctx context.Context, j *entropy.Job) *entropy.Job {
	if j == nil || len(j.Spec.Env) == 0 || seesAll(entropy.PrincipalFrom(ctx)) || s.hasSet(ctx, j) {
		return j
	}
	c := *j
	c.Spec.Env = hide(j.Spec.Env)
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
	if who := entropy.PrincipalFrom(ctx); !seesAll(who) && x.Author().Principal != who.String() {
		x.Job.Env = hide(x.Job.Env)
	}
	return x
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

// shownEvent returns an event as the caller may see it.
func (s *Server) shownEvent(ctx context.Context, e entropy.Event) entropy.Event {
	who := entropy.PrincipalFrom(ctx)
	var masked []byte
	switch kind, id := entropy.SplitEntity(e.EntityID); kind {
	case entropy.KindJob, entropy.KindArray:
		if masked = redact.Mask(e.Attrs, "spec.env"); string(masked) != string(e.Attrs) {
			if j, err := s.conf.Service.Job(ctx, entropy.JobID(id)); err == nil && s.hasSet(ctx, j) {
				return e
			}
		}
	case entropy.KindSchedule:
		if masked = redact.Mask(e.Attrs, "spec.job.env"); string(masked) != string(e.Attrs) {
			if x, err := s.conf.Service.Schedule(ctx, id, 0); err == nil && x.Author().Principal == who.String() && e.Version >= x.Author().Version {
				return e
			}
		}
	default:
		return e
	}
	e.Attrs = masked
	return e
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
