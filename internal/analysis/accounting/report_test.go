package accounting

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// A job on two hosts waits an hour and runs from 1:30. It saves at 2:00, one host falls silent at 2:30, and the other stops at 3:30.
func TestReport(t *testing.T) {
	at := func(hours float64) *time.Time { return new(time.Unix(int64(3600*hours), 0)) }
	stopped := jobs.JobMember{WorkerID: "a", Resources: entropy.Resources{"cpu": 4 * entropy.Unit}, GPUs: []jobs.GPUShare{{Amount: entropy.Unit}}, EndedAt: at(3.5)}
	lost := stopped
	lost.WorkerID, lost.End, lost.SilentSince = "b", entropy.EndLost, at(2.5)
	stopped.End = jobs.EndPreempted
	stopped.Usage = &jobs.Usage{UserCPU: entropy.Duration(6 * time.Hour), Sampled: &jobs.Sample{GPUs: []jobs.GPUSample{{Busy: new(0.5)}}}}
	j := &entropy.Job{CreatedAt: *at(0), EligibleAt: at(0.5),
		Attempts: []entropy.Attempt{{AssignmentID: "x", WorkerID: "a", StartedAt: at(1.5), EndedAt: at(3.5), End: entropy.EndLost, Members: []jobs.JobMember{stopped, lost}}}}
	report := func(q service.UsageQuery) service.UsageReport {
		r, err := NewReport(q, *at(9))
		if err != nil {
			t.Fatal(err)
		}
		charge(j, &History{saved: map[entropy.AssignmentID]time.Time{"x": *at(2)}}, *at(9), r.Add)
		return r.Result()
	}
	want := service.UsageRow{Name: "total", Attempts: 1, WaitHours: 1,
		CPUHours: 12, CPUMeasuredHours: 8, CPUUsedHours: new(6.0), CPUEfficiency: new(0.75), CPULostHours: 8,
		GPUHours: 3, GPUMeasuredHours: 2, GPUUsedHours: new(1.0), GPUEfficiency: new(0.5), GPULostHours: 2}
	if got := report(service.UsageQuery{By: "worker"}); !reflect.DeepEqual(got.Total, want) || got.Rows[1].CPUUsedHours != nil {
		text, _ := json.Marshal(got)
		t.Errorf("report: %s", text)
	}
	if a, b := report(service.UsageQuery{Until: *at(2.2)}).Total, report(service.UsageQuery{Since: *at(2.2)}).Total; a.CPUHours != 4 || b.CPUHours != 8 {
		t.Errorf("adjacent periods have %v and %v CPU hours", a.CPUHours, b.CPUHours)
	}
	if s := Summary(&j.Attempts[0]); s.CPUTime != nil || MeanBusy(s.GPUs) != nil {
		t.Errorf("a partial sum is given as the total: %+v", s)
	}
}

func TestAnOutageIsNotCharged(t *testing.T) {
	start := time.Unix(0, 0)
	end := start.Add(5 * time.Hour)
	j := &entropy.Job{Attempts: []entropy.Attempt{{StartedAt: &start, EndedAt: &end, End: jobs.EndFailed, GPUs: []jobs.GPUShare{{Amount: entropy.Unit}},
		Usage: &jobs.Usage{Wall: entropy.Duration(15 * time.Second), Sampled: &jobs.Sample{GPUs: []jobs.GPUSample{{Busy: new(1.0)}}}}}}}
	var sum Totals
	charge(j, new(History), end, func(_ Key, part Totals) { sum = sum.Plus(part) })
	for _, column := range []int{cpu, cpuLost, gpu, gpuMeasured, gpuUsed, gpuLost} {
		if sum[column] != 15 {
			t.Errorf("%s is %v s, want 15", Columns[column], sum[column])
		}
	}
}

func TestAMemberThatEndsEarlyKeepsItsReservation(t *testing.T) {
	start := time.Unix(0, 0)
	member := func(ran time.Duration) jobs.JobMember {
		return jobs.JobMember{End: entropy.EndSucceeded, EndedAt: new(start.Add(ran)), GPUs: []jobs.GPUShare{{Amount: entropy.Unit}},
			Usage: &jobs.Usage{Wall: entropy.Duration(ran), UserCPU: entropy.Duration(ran), Sampled: &jobs.Sample{GPUs: []jobs.GPUSample{{Busy: new(1.0)}}}}}
	}
	members := []jobs.JobMember{member(10 * time.Second), member(40 * time.Second)}
	j := &entropy.Job{CreatedAt: start, Attempts: []entropy.Attempt{{StartedAt: &start, End: entropy.EndSucceeded, Members: members}}}
	var sum Totals
	charge(j, new(History), start.Add(time.Hour), func(_ Key, part Totals) { sum = sum.Plus(part) })
	if want := (Totals{attempts: 1, cpu: 80, cpuMeasured: 80, cpuUsed: 50, gpu: 80, gpuMeasured: 80, gpuUsed: 50}); sum != want {
		t.Errorf("totals %v, want %v", sum, want)
	}
	if cpus := *Summary(&j.Attempts[0]).CPUs; cpus != 1.25 {
		t.Errorf("%v cores on average, want 1.25", cpus)
	}
}

func charge(j *entropy.Job, h *History, now time.Time, add func(Key, Totals)) {
	Past(j, h, add)
	Running(j, now, add)
}
