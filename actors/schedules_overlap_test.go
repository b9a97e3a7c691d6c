package actors_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/schedules"
)

func (l *lab) cancel(id entropy.JobID) {
	l.t.Helper()
	if _, err := l.sys.Cancel(l.t.Context(), id, entropy.Operation{}); err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) update(change entropy.ScheduleSpec) {
	l.t.Helper()
	if _, err := l.sys.UpdateSchedule(l.t.Context(), change, entropy.Operation{}); err != nil {
		l.t.Fatal(err)
	}
}

// proves J-10: the "skip" overlap policy considers every unfinished job of the schedule, not only the last.
func TestScheduleOverlapSeesAllJobs(t *testing.T) {
	// Each case leaves one job unfinished that is not the schedule's last, and returns it.
	cases := map[string]func(*lab, entropy.ScheduleSpec, entropy.JobID) entropy.JobID{
		"a later one has ended": func(l *lab, _ entropy.ScheduleSpec, first entropy.JobID) entropy.JobID {
			byHand, err := l.sys.FireSchedule(l.t.Context(), "s", entropy.Operation{})
			l.wantCode(err, "")
			l.cancel(byHand.ID)
			return first
		},
		"deleted and created again": func(l *lab, spec entropy.ScheduleSpec, first entropy.JobID) entropy.JobID {
			l.set("s", schedules.ScheduleDelete)
			l.schedule(spec)
			return first
		},
		"retried": func(l *lab, _ entropy.ScheduleSpec, first entropy.JobID) entropy.JobID {
			l.cancel(first)
			again, err := l.sys.Retry(l.t.Context(), first, entropy.Operation{})
			l.wantCode(err, "")
			return again.ID
		},
	}
	for name, leave := range cases {
		for _, array := range []*entropy.ArraySpec{nil, {Last: 2}} {
			t.Run(fmt.Sprint(name, " array=", array != nil), func(t *testing.T) {
				inLab(t, func(l *lab) {
					spec := nightly("s", "*/10 * * * *")
					spec.Overlap, spec.Array = schedules.OverlapSkip, array
					l.schedule(spec)
					l.submit(entropy.JobSpec{Tenant: "other", Labels: map[string]string{schedules.LabelSchedule: "s"}}) // blocks nothing
					l.pass(11 * time.Minute)
					open := leave(l, spec, l.info("s").LastJob)
					fired := l.info("s").Fired
					l.pass(10 * time.Minute)
					if info := l.info("s"); info.Fired != fired || info.Skipped != 1 {
						t.Fatalf("beside an unfinished job: fired %d, skipped %d", info.Fired-fired, info.Skipped)
					}
					l.cancel(open)
					l.pass(10 * time.Minute)
					if info := l.info("s"); info.Fired != fired+1 {
						t.Errorf("after it has ended: fired %d", info.Fired-fired)
					}
				})
			})
		}
	}
}

// proves J-10: the "skip" overlap policy also considers every unfinished action of a schedule.
func TestScheduleOverlapOfActions(t *testing.T) {
	inOffice(t, func(l *lab) {
		spec := entropy.ScheduleSpec{Name: "s", Cron: "*/10 * * * *", Overlap: schedules.OverlapSkip, Action: []byte(`{"attrs":{"command":"c","ttl_sec":3600}}`)}
		l.schedule(spec)
		l.pass(11 * time.Minute)
		l.set("s", schedules.ScheduleDelete)
		l.schedule(spec)
		l.pass(10 * time.Minute)
		if info := l.info("s"); info.Fired != 0 || info.Skipped != 1 {
			t.Errorf("fired %d, skipped %d", info.Fired, info.Skipped)
		}
	})
}

// proves H-12: with the "skip" overlap policy, missed runs execute one at a time, even if each takes longer than the
// interval. The schedule then fires on time again.
func TestScheduleCatchesUpInTurn(t *testing.T) {
	inLab(t, func(l *lab) {
		spec := nightly("s", "*/10 * * * *")
		spec.CatchUp, spec.CatchUpMax, spec.Overlap = schedules.CatchUpAll, 3, schedules.OverlapSkip
		l.schedule(spec)
		l.pass(11 * time.Minute) // this job is unfinished when the control plane returns
		l.sys.Close()
		l.journal = l.journal.restart()
		l.pass(40 * time.Minute)
		l.start()
		want := "00:10"
		for _, next := range []string{"00:30", "00:40", "00:50"} {
			l.pass(12 * time.Minute)
			l.wantFirings("s", "2000-01-01T", want)
			l.cancel(l.info("s").LastJob)
			want += " " + next
		}
		l.pass(5 * time.Minute)
		l.cancel(l.info("s").LastJob)
		l.pass(10 * time.Minute)
		l.wantFirings("s", "2000-01-01T", want+" 01:40")
	})
}

// proves J-10: an update changes only the given fields, survives a restart, and catches up nothing
func TestScheduleUpdate(t *testing.T) {
	inLab(t, func(l *lab) {
		spec := nightly("s", "0 12 * * *")
		spec.CatchUp, spec.CatchUpMax = schedules.CatchUpAll, 5
		l.schedule(spec)
		l.pass(35 * time.Minute)
		l.update(entropy.ScheduleSpec{Name: "s", Cron: "*/10 * * * *"})
		l.pass(10 * time.Minute)
		l.wantFirings("s", "2000-01-01T", "00:40")
		for range 2 { // the second changes nothing
			l.update(entropy.ScheduleSpec{Name: "s", CatchUp: schedules.CatchUpLast, Job: entropy.JobSpec{Command: []string{"false"}}})
		}
		l.crash()
		l.pass(10 * time.Minute)
		if got := fmt.Sprint(l.recorded("s"), l.job(l.info("s").LastJob).Spec.Command); got != "[created updated fired updated fired] [false]" {
			t.Error(got)
		}
		for _, bad := range []entropy.ScheduleSpec{{Cron: "often"}, {Zone: "Mars/Base"}, {CatchUpMax: 3}, {Hold: true}, {Action: []byte(`{"attrs":{"command":"c"}}`)}} {
			bad.Name = "s"
			_, err := l.sys.UpdateSchedule(l.t.Context(), bad, entropy.Operation{})
			l.wantCode(err, entropy.CodeInvalid)
		}
		_, err := l.sys.UpdateSchedule(l.t.Context(), entropy.ScheduleSpec{Name: "none", Cron: "@daily"}, entropy.Operation{})
		l.wantCode(err, entropy.CodeNotFound)
	})
}
