package evacuation

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestAwaitOrdered(t *testing.T) {
	by := time.Unix(1000, 0)
	report := func(done bool, state jobs.EvacuatedState) *jobs.Evacuation {
		return &jobs.Evacuation{Order: &by, Done: done, Jobs: []jobs.EvacuatedJob{{JobID: "j", State: state}}}
	}
	for want, change := range map[string]func(*entropy.WorkerInfo){
		"":                      func(w *entropy.WorkerInfo) { w.Evacuation = report(true, jobs.EvacuatedHandedBack) },
		"job j is on disk":      func(w *entropy.WorkerInfo) { w.Evacuation = report(false, jobs.EvacuatedOnDisk) },
		"job j is unsaved":      func(w *entropy.WorkerInfo) { w.Evacuation = report(true, jobs.EvacuatedUnsaved) },
		"has not confirmed the": func(w *entropy.WorkerInfo) { w.HeartbeatSeq++ },
		"is lost":               func(w *entropy.WorkerInfo) { w.State = jobs.WorkerLost },
		"was resumed":           func(w *entropy.WorkerInfo) { w.EvacuateBy = nil },
		"has not confirmed":     func(w *entropy.WorkerInfo) { w.Evacuation = &jobs.Evacuation{Order: &time.Time{}, Done: true} },
		"restarted": func(w *entropy.WorkerInfo) {
			w.Evacuation = report(false, jobs.EvacuatedRunning)
			w.Evacuation.ID = entropy.NewID()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := entropy.WorkerInfo{State: jobs.WorkerAlive, EvacuateBy: &by}
			_, err := Await(t.Context(), time.Second, Ordered(func(context.Context) (entropy.WorkerInfo, error) {
				change(&w)
				return w, nil
			}))
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}

func TestRequestExpires(t *testing.T) {
	d, now := Dir(t.TempDir()), time.Unix(1000, 0)
	if err := d.Ask(Owner, Request{ID: "a", Until: now.Add(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	for after, want := range map[time.Duration]bool{time.Minute: true, time.Hour: false} {
		if _, ok, err := d.Pending(Owner, now.Add(after)); ok != want || err != nil {
			t.Errorf("after %s: pending is %v, %v", after, ok, err)
		}
	}
}
