package api

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"

	"github.com/entropy-fabric/entropy"
)

func (s *Server) createSchedule(w *response, r *http.Request) error {
	var body entropy.ScheduleRequest
	if err := firstOf(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	if err := checkOperation(body.Operation); err != nil {
		return err
	}
	if err := s.ownTimetable(r.Context(), &body.Schedule); err != nil {
		return err
	}
	info, err := s.conf.Service.CreateSchedule(r.Context(), body.Schedule, body.Operation)
	if err != nil {
		return err
	}
	w.Header().Set("Location", "/v1/schedules/"+url.PathEscape(info.Name))
	return answer(w, http.StatusOK, shownSchedule(r.Context(), info))
}

func (s *Server) updateSchedule(w *response, r *http.Request) error {
	var body entropy.ScheduleRequest
	name, err := scheduleName(r)
	if err := firstOf(err, noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	change := body.Schedule
	if change.Name = cmp.Or(change.Name, name); change.Name != name {
		return entropy.Errorf(entropy.CodeInvalid, "a schedule cannot be renamed").WithHint("leave out the field name")
	}
	if err = checkOperation(body.Operation); err == nil && change.HasWork() {
		err = s.ownTimetable(r.Context(), &change)
	}
	if err != nil {
		return err
	}
	updater, ok := s.conf.Service.(entropy.ScheduleUpdater)
	if !ok {
		return entropy.Errorf(entropy.CodeNotFound, "this service cannot update schedules")
	}
	info, err := updater.UpdateSchedule(r.Context(), change, body.Operation)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, shownSchedule(r.Context(), info))
}

func (s *Server) listSchedules(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	all, err := s.conf.Service.Schedules(r.Context())
	if err != nil {
		return err
	}
	if within := entropy.PrincipalFrom(r.Context()).Within(); within != "" {
		all = slices.DeleteFunc(slices.Clone(all), func(x entropy.ScheduleInfo) bool { return !ofTenant(&x.ScheduleSpec, within) })
	}
	shown := make([]entropy.ScheduleInfo, len(all))
	for i := range all {
		shown[i] = shownSchedule(r.Context(), all[i])
	}
	return answer(w, http.StatusOK, entropy.ScheduleList{Schedules: shown})
}

// scheduleName returns the schedule that the path names.
func scheduleName(r *http.Request) (string, error) {
	name := r.PathValue("name")
	return name, entropy.ValidateID("schedule name", name)
}

func (s *Server) getSchedule(w *response, r *http.Request) error {
	name, err := scheduleName(r)
	q := newQuery(r)
	next := int(q.number("next", 0, entropy.MaxUpcoming))
	if err := firstOf(err, q.err()); err != nil {
		return err
	}
	info, err := s.conf.Service.Schedule(r.Context(), name, next)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, shownSchedule(r.Context(), info))
}

func (s *Server) setSchedule(w *response, r *http.Request) error {
	name, err := scheduleName(r)
	if err != nil {
		return err
	}
	mode := entropy.ScheduleMode(r.PathValue("mode"))
	if mode != entropy.SchedulePause && mode != entropy.ScheduleResume && mode != entropy.ScheduleDelete {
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
	return answer(w, http.StatusOK, shownSchedule(r.Context(), info))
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
	result, err := s.conf.Service.FireSchedule(r.Context(), name, op)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, result)
}
