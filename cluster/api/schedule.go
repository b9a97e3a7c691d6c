package api

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"path"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/rights"
)

func (s *Server) createSchedule(w *response, r *http.Request) error {
	var body entropy.ScheduleRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	if err := checkOperation(body.Operation); err != nil {
		return err
	}
	if err := s.confineSchedule(r.Context(), &body.Schedule); err != nil {
		return err
	}
	info, err := s.conf.Service.CreateSchedule(r.Context(), body.Schedule, body.Operation)
	if err != nil {
		return err
	}
	w.Header().Set("Location", "/v1/schedules/"+url.PathEscape(info.Name))
	return answer(w, http.StatusOK, s.shownSchedule(r.Context(), info))
}

func (s *Server) updateSchedule(w *response, r *http.Request) error {
	var body entropy.ScheduleRequest
	name, err := scheduleName(r)
	if err := cmp.Or(err, noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	change := body.Schedule
	if change.Name != "" && change.Name != name && change.Name != path.Base(name) {
		return entropy.Errorf(entropy.CodeInvalid, "a schedule cannot be renamed").WithHint("leave out the field name")
	}
	change.Name = name
	if err = checkOperation(body.Operation); err == nil && change.HasWork() {
		err = s.confineSchedule(r.Context(), &change)
	}
	if err != nil {
		return err
	}
	info, err := s.conf.Service.UpdateSchedule(r.Context(), change, body.Operation)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, s.shownSchedule(r.Context(), info))
}

func (s *Server) listSchedules(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	all, err := s.conf.Service.Schedules(r.Context())
	if err != nil {
		return err
	}
	if within := core.PrincipalFrom(r.Context()).Within(); within != "" {
		all = slices.DeleteFunc(slices.Clone(all), func(x entropy.ScheduleInfo) bool { return !ofTenant(&x.ScheduleSpec, within) })
	}
	shown := make([]entropy.ScheduleInfo, len(all))
	for i := range all {
		shown[i] = s.shownSchedule(r.Context(), all[i])
	}
	return answer(w, http.StatusOK, entropy.ScheduleList{Schedules: shown})
}

// scheduleName returns the schedule name from the request path.
func scheduleName(r *http.Request) (string, error) {
	name := r.PathValue("name")
	return name, schedules.ValidateScheduleName(name)
}

// scheduleEntity converts "schedule:NAME", with the name that the caller uses, to the entity ID under which that
// schedule's events are recorded. It returns entity unchanged if it is not a schedule or the schedule was deleted.
func (s *Server) scheduleEntity(ctx context.Context, entity string) (string, error) {
	kind, name := entropy.SplitEntity(entity)
	if kind != schedules.KindSchedule || schedules.ValidateScheduleName(name) != nil {
		return entity, nil
	}
	x, err := s.conf.Service.Schedule(ctx, name, 0)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		return entity, nil
	case err != nil:
		return "", err
	}
	return core.Entity(kind, x.EntityName()), nil
}

// scheduleOf returns the schedule whose events are recorded under entityName, if the caller may see it.
func (s *Server) scheduleOf(ctx context.Context, entityName string) (entropy.ScheduleInfo, error) {
	x, err := s.conf.Service.Schedule(ctx, entityName, 0)
	if entropy.ErrorCode(err) == entropy.CodeConflict { // several tenants have a schedule with this name
		var all []entropy.ScheduleInfo
		all, err = s.conf.Service.Schedules(ctx)
		if i := slices.IndexFunc(all, func(x entropy.ScheduleInfo) bool { return x.EntityName() == entityName }); i >= 0 {
			x = all[i]
		}
	}
	if err == nil && x.EntityName() != entityName {
		return entropy.ScheduleInfo{}, entropy.Errorf(entropy.CodeNotFound, "schedule %s not found", entityName)
	}
	return x, err
}

// pauseSchedulesOf pauses the schedules that a token's holder may no longer run. They would be paused at their next run
// anyway, but the admin should see the effect immediately.
func (s *Server) pauseSchedulesOf(ctx context.Context, t *auth.TokenInfo) error {
	if t.Role != core.RolePerson && t.Role != core.RoleAdmin { // no other token can create schedules
		return nil
	}
	owner := rights.Holder(t)
	who, exists := s.conf.Auth.User(owner)
	op := entropy.Operation{Reason: rights.Describe(owner) + " was removed"}
	if exists {
		op.Reason = rights.Describe(owner) + " may no longer run it"
	}
	all, err := s.conf.Service.Schedules(ctx)
	for i := range all {
		if x := &all[i]; x.Author().Principal == owner && !x.Paused && (!exists || rights.CheckAuthor(who, &x.ScheduleSpec) != nil) {
			_, err := s.conf.Service.SetSchedule(ctx, cmp.Or(x.QualifiedName, x.Name), schedules.SchedulePause, op)
			if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound {
				return err
			}
		}
	}
	return err
}

func (s *Server) getSchedule(w *response, r *http.Request) error {
	name, err := scheduleName(r)
	q := newQuery(r)
	next := int(q.number("next", 0, schedules.MaxUpcoming))
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	info, err := s.conf.Service.Schedule(r.Context(), name, next)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, s.shownSchedule(r.Context(), info))
}

func (s *Server) setSchedule(w *response, r *http.Request) error {
	name, err := scheduleName(r)
	if err != nil {
		return err
	}
	mode := entropy.ScheduleMode(r.PathValue("mode"))
	if mode != schedules.SchedulePause && mode != schedules.ScheduleResume && mode != schedules.ScheduleDelete {
		return entropy.Errorf(entropy.CodeNotFound, "unknown schedule mode %.40q", string(mode)).WithHint("use pause, resume or delete")
	}
	op, err := operation(w, r)
	if err != nil {
		return err
	}
	info, err := s.conf.Service.SetSchedule(r.Context(), name, mode, op)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, s.shownSchedule(r.Context(), info))
}

func (s *Server) fireSchedule(w *response, r *http.Request) error {
	name, err := scheduleName(r)
	if err != nil {
		return err
	}
	op, err := operation(w, r)
	if err != nil {
		return err
	}
	return w.result(s.conf.Service.FireSchedule(r.Context(), name, op))
}
