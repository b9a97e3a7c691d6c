package traces

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

var noon = time.Date(2026, 3, 12, 12, 0, 0, 0, time.UTC)

func at(s int) *time.Time { return new(noon.Add(time.Duration(s) * time.Second)) }

func ended(id string, env map[string]string) *entropy.Job {
	return &entropy.Job{ID: entropy.JobID(id), State: entropy.Succeeded, Spec: entropy.JobSpec{Name: "train", Env: env}, Attempt: 2, CreatedAt: noon, FinishedAt: at(100), Attempts: []entropy.Attempt{
		{Number: 1, WorkerID: "lab-2", AssignedAt: *at(10), StartedAt: at(10), EndedAt: at(40), End: entropy.EndLost, Message: "silent", Waited: "no GPU"},
		{Number: 2, WorkerID: "lab-4", AssignedAt: *at(41), StartedAt: at(42), EndedAt: at(100), End: entropy.EndSucceeded, Usage: &jobs.Usage{Wall: entropy.Duration(50 * time.Second)}},
	}}
}

// proves O-3: a job's submission, attempts and results, and an action on the job, all belong to one trace.
func TestOneTrace(t *testing.T) {
	spans := tracetest.NewInMemoryExporter()
	teller := newTeller(sdk.WithSyncer(spans))
	j := ended("job-1", nil)
	teller.Follow([]core.Change{
		{Before: &entropy.Job{State: entropy.Running}, State: j},
		{Before: j, State: j}, // a change after the job's end adds no spans
		{State: &actions.Action{ID: "act-1", State: entropy.ActionSucceeded, Spec: actions.ActionSpec{Command: "notify"}, Target: "job:job-1", CreatedAt: *at(101), FinishedAt: at(103)}},
	})
	got := map[string][2]time.Duration{}
	root := ""
	for _, s := range spans.GetSpans() {
		got[s.Name] = [2]time.Duration{s.StartTime.Sub(noon), s.EndTime.Sub(noon)}
		if s.SpanContext.TraceID() != TraceID("job-1") {
			t.Errorf("%s is in another trace", s.Name)
		}
		if s.Name == "job train" {
			root = s.SpanContext.SpanID().String()
		}
	}
	for _, s := range spans.GetSpans() {
		if s.Name != "job train" && s.Parent.SpanID().String() != root {
			t.Errorf("%s hangs on %s, not on %s", s.Name, s.Parent.SpanID(), root)
		}
	}
	for name, want := range map[string][2]int{"job train": {0, 100}, "run on lab-2": {10, 40}, "run on lab-4": {42, 92}, "results": {92, 100}, "wait": {40, 42}, "action notify": {101, 103}} {
		if got[name] != [2]time.Duration{time.Duration(want[0]) * time.Second, time.Duration(want[1]) * time.Second} {
			t.Errorf("%s: %v, want %v s", name, got[name], want)
		}
	}
	if len(spans.GetSpans()) != 7 {
		t.Errorf("%d spans", len(spans.GetSpans()))
	}

	spans.Reset()
	const trace = "4bf92f3577b34da6a3ce929d0e0e4736"
	teller.Follow([]core.Change{{State: ended("job-2", map[string]string{"TRACEPARENT": "00-" + trace + "-00f067aa0ba902b7-01"})}})
	for _, s := range spans.GetSpans() {
		if s.SpanContext.TraceID().String() != trace {
			t.Errorf("%s is not in its submitter's trace", s.Name)
		}
	}
}

// proves O-3: spans are sent to the collector that the environment variables specify.
func TestCollector(t *testing.T) {
	got := make(chan int, 10)
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		if r.URL.Path == "/v1/traces" {
			got <- len(b)
		}
	}))
	defer collector.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL)
	teller, err := New(t.Context(), "v1")
	if err != nil {
		t.Fatal(err)
	}
	teller.Follow([]core.Change{{State: ended("job-1", nil)}})
	if err := teller.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if n := <-got; n < 500 {
		t.Errorf("%d bytes", n)
	}
}
