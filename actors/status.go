package actors

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// Status implements entropy.Service.
func (s *System) Status(ctx context.Context) (entropy.Status, error) {
	p := s.cfg.Journal.Position()
	st := entropy.Status{Version: s.cfg.Version, ClusterID: s.cfg.Journal.ClusterID(), Epoch: p.Epoch, Seq: p.Seq,
		StartedAt: s.started.UTC(), Jobs: make(map[entropy.State]int64), Workers: make(map[string]int),
		ReadOnly: s.cfg.Journal.ReadOnly(), ClockUnsettled: !s.clock.Settled(), DeadLetters: s.actions.OpenLetters(),
		Relays: []entropy.RelayStatus{}, Alarms: []string{}, Counters: make(map[string]float64)}
	for _, state := range entropy.States {
		st.Jobs[state] = 0
	}
	for _, typ := range counted {
		st.Counters[typ] = 0
	}
	s.tally.mu.Lock()
	for state, n := range s.tally.states {
		st.Jobs[state] = n
	}
	for typ, n := range s.tally.events {
		st.Counters[typ] = float64(n)
	}
	st.Counters["late_results"] = float64(s.tally.late)
	s.tally.mu.Unlock()
	for _, r := range s.rests.all() {
		st.Jobs[r.state()] += int64(r.array.Unmade())
	}
	for _, w := range s.registry.List() {
		st.Workers[string(w.State)]++
		alarms.Add(&st, copyAlarms(&w)...)
		alarms.Add(&st, powerAlarms(&w)...)
		if why := s.refusals.alarm(w.ID, entropy.PrincipalFrom(ctx).Within(), s.clock.Now()); why != "" && w.Schedulable() {
			alarms.Add(&st, alarms.New(alarms.Refusing, string(w.ID), "%s", why))
		}
	}
	if st.ReadOnly {
		alarms.Add(&st, alarms.New(alarms.DiskFull, "", "the control plane's disk is full: it still serves reads and renews leases, "+
			"but records nothing. "+
			"Free some space and it resumes automatically"))
	}
	if why := s.clock.Alarm(); why != "" {
		alarms.Add(&st, alarms.New(alarms.ClockUnsettled, "", "%s", why))
	}
	if s.cfg.Alarms != nil {
		for _, text := range s.cfg.Alarms(ctx) {
			alarms.Add(&st, alarms.New(alarms.Other, "", "%s", text))
		}
	}
	return st, nil
}
