// Package traces exports each job and action to an OpenTelemetry collector, with spans for its waits, its attempts
// and the delivery of its results.
//
// The spans are built from the journaled state once the job or action has ended. They therefore cost nothing while
// it runs, survive restarts, and need no context propagation.
package traces

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
)

// Teller builds and exports spans.
type Teller struct {
	provider *sdk.TracerProvider
	tracer   trace.Tracer
}

// New returns a Teller that exports to the collector named by the standard OpenTelemetry environment variables.
// Call Close to flush the remaining spans.
func New(ctx context.Context, version string) (*Teller, error) {
	exporter, err := otlptracehttp.New(ctx)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "traces: %v", err).WithHint("see OTEL_EXPORTER_OTLP_ENDPOINT in the documentation of OpenTelemetry")
	}
	about, err := resource.New(ctx,
		resource.WithAttributes(attribute.String("service.name", "entropy"), attribute.String("service.version", version)), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("traces: %w", err)
	}
	return newTeller(sdk.WithBatcher(exporter), sdk.WithResource(about)), nil
}

func newTeller(options ...sdk.TracerProviderOption) *Teller {
	p := sdk.NewTracerProvider(append(options, sdk.WithIDGenerator(ids{}))...)
	return &Teller{p, p.Tracer("github.com/entropy-fabric/entropy")}
}

// Close flushes the pending spans, giving up when ctx ends.
func (t *Teller) Close(ctx context.Context) error { return t.provider.Shutdown(ctx) }

// Follow exports the jobs and actions that ended in a committed batch. It does not block: spans are dropped if the
// exporter falls behind.
func (t *Teller) Follow(batch []core.Change) {
	for i := range batch {
		switch state := batch[i].State.(type) {
		case *entropy.Job:
			if before, ok := batch[i].Before.(*entropy.Job); state.State.Terminal() && (!ok || !before.State.Terminal()) {
				t.job(state)
			}
		case *actions.Action:
			if before, ok := batch[i].Before.(*actions.Action); state.State.Terminal() && (!ok || before == nil || !before.State.Terminal()) {
				t.action(state)
			}
		}
	}
}

// ids derives trace and span IDs from names, so that a job's trace can be found from its ID.
type ids struct{}

type nameKey struct{}

func named(ctx context.Context, format string, args ...any) context.Context {
	return context.WithValue(ctx, nameKey{}, fmt.Sprintf(format, args...))
}

func hashed(name string) (h [32]byte) { return sha256.Sum256([]byte("entropy:" + name)) }

// TraceID returns the ID of a job's trace. It does not apply to a job submitted with a TRACEPARENT.
func TraceID(id entropy.JobID) trace.TraceID {
	h := hashed("job:" + string(id))
	return trace.TraceID(h[:16])
}

// NewIDs implements [sdk.IDGenerator].
func (g ids) NewIDs(ctx context.Context) (trace.TraceID, trace.SpanID) {
	name, _ := ctx.Value(nameKey{}).(string)
	h := hashed(name)
	return trace.TraceID(h[:16]), g.NewSpanID(ctx, trace.TraceID{})
}

// NewSpanID implements [sdk.IDGenerator].
func (ids) NewSpanID(ctx context.Context, _ trace.TraceID) trace.SpanID {
	name, _ := ctx.Value(nameKey{}).(string)
	h := hashed(name)
	return trace.SpanID(h[16:24])
}

// span records a finished span. If the "bad" argument is not empty, the span gets an error status with that description.
func (t *Teller) span(ctx context.Context, name string, from, to time.Time, bad string, about ...attribute.KeyValue) context.Context {
	ctx, s := t.tracer.Start(ctx, name, trace.WithTimestamp(from), trace.WithAttributes(about...))
	if bad != "" {
		s.SetStatus(codes.Error, bad)
	}
	s.End(trace.WithTimestamp(to))
	return ctx
}

// job exports the spans of a finished job. A job submitted with a TRACEPARENT joins that trace.
func (t *Teller) job(j *entropy.Job) {
	ctx := context.Background()
	if parent := j.Spec.Env["TRACEPARENT"]; parent != "" {
		ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": parent, "tracestate": j.Spec.Env["TRACESTATE"]})
	}
	end := value(j.FinishedAt, j.CreatedAt)
	bad := ""
	if j.State == entropy.Failed {
		bad = cmp.Or(j.Message, string(j.Reason))
	}
	name := cmp.Or(j.Spec.Name, j.Spec.Handler, "job")
	ctx = t.span(named(ctx, "job:%s", j.ID), "job "+name, j.CreatedAt, end, bad,
		attribute.String("entropy.job", string(j.ID)), attribute.String("entropy.state", string(j.State)),
		attribute.String("entropy.queue", j.QueueName()), attribute.String("entropy.tenant", j.TenantName()), attribute.Int("entropy.attempts", j.Attempt))
	since := j.CreatedAt
	for i := range j.Attempts {
		a := &j.Attempts[i]
		begin := value(a.StartedAt, a.AssignedAt)
		if begin.After(since) {
			t.span(named(ctx, "job:%s/wait:%d", j.ID, a.Number), "wait", since, begin, "", attribute.String("entropy.waited", a.Waited))
		}
		ended := value(a.EndedAt, end)
		if a.StartedAt != nil {
			bad := ""
			if a.End != entropy.EndSucceeded {
				bad = cmp.Or(a.Message, string(a.Reason), string(a.End))
			}
			ran := ended
			if a.Usage != nil && a.Usage.Wall > 0 && begin.Add(a.Usage.Wall.D()).Before(ended) {
				ran = begin.Add(a.Usage.Wall.D())
			}
			t.span(named(ctx, "job:%s/run:%d", j.ID, a.Number), "run on "+string(a.WorkerID), begin, ran, bad,
				attribute.String("entropy.worker", string(a.WorkerID)), attribute.Int("entropy.attempt", a.Number), attribute.String("entropy.end", string(a.End)))
			if ran.Before(ended) && a.End == entropy.EndSucceeded {
				t.span(named(ctx, "job:%s/results:%d", j.ID, a.Number), "results", ran, ended, "", attribute.Int("entropy.files", len(j.Artifacts)))
			}
		}
		since = ended
	}
}

// action exports the spans of a finished action. An action on a job joins the trace with that job's [TraceID].
func (t *Teller) action(a *actions.Action) {
	ctx := context.Background()
	if kind, id := entropy.SplitEntity(a.Target); kind == entropy.KindJob {
		h := hashed("job:" + id)
		ctx = trace.ContextWithRemoteSpanContext(ctx, trace.NewSpanContext(trace.SpanContextConfig{TraceID: TraceID(entropy.JobID(id)),
			SpanID: trace.SpanID(h[16:24]), TraceFlags: trace.FlagsSampled, Remote: true}))
	}
	end, bad := value(a.FinishedAt, a.CreatedAt), ""
	if a.State == actions.ActionFailed {
		bad = cmp.Or(a.Message, string(a.Reason))
	}
	ctx = t.span(named(ctx, "action:%s", a.ID), "action "+a.Spec.Command, a.CreatedAt, end, bad, attribute.String("entropy.action", string(a.ID)),
		attribute.String("entropy.entity", a.Target), attribute.String("entropy.state", string(a.State)))
	for i := range a.Attempts {
		x := &a.Attempts[i]
		t.span(named(ctx, "action:%s/%d", a.ID, x.Number), "carried out", value(x.AcceptedAt, x.IssuedAt), value(x.EndedAt, end),
			x.Error, attribute.String("entropy.executor", x.Executor), attribute.Int("entropy.attempt", x.Number))
	}
}

func value(t *time.Time, otherwise time.Time) time.Time {
	if t == nil {
		return otherwise
	}
	return *t
}
