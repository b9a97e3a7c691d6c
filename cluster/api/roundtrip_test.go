package api_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/workerclient"
)

// recorder implements Service and WorkerService. It records its arguments and returns values with every field set.
type recorder struct {
	service.WorkerService // for the methods that no test here calls
	entropy.Service       // nil, for the methods that have tests of their own

	got  []any
	fill func(v any)
}

func (r *recorder) call(out any, args ...any) {
	r.got = args
	if out != nil {
		r.fill(out)
	}
}

func (r *recorder) Submit(_ context.Context, s []entropy.Submission) (out []entropy.SubmitResult, err error) {
	r.got = []any{s}
	for range s {
		var res entropy.SubmitResult
		r.fill(&res)
		out = append(out, res)
	}
	return out, nil
}

func (r *recorder) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	r.got = []any{id}
	j := r.job()
	if id != "j1" { // other IDs are looked up as a filter's parent or ancestor, which must not be an array
		j.Array = nil
	}
	return j, nil
}

// job returns a job with every field of its public form set.
func (r *recorder) job() *entropy.Job {
	j := new(entropy.Job)
	r.fill(j)
	omitInternal(j)
	return j
}

// omitInternal clears the fields that the API does not expose.
func omitInternal(j *entropy.Job) {
	j.SpecHash, j.Lease, j.LossOn, j.LastAcked, j.PreemptRequested = "", nil, nil, "", false
}

func (r *recorder) Jobs(_ context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	r.got = []any{f}
	return entropy.JobPage{Jobs: []*entropy.Job{r.job(), r.job()}, Next: "c"}, nil
}

func (r *recorder) Cancel(_ context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	r.got = []any{id, op}
	return r.job(), nil
}

func (r *recorder) Retry(_ context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	r.got = []any{id, op}
	return r.job(), nil
}

func (r *recorder) Wait(_ context.Context, ids []entropy.JobID, limit time.Duration) (out []*entropy.Job, err error) {
	r.got = []any{ids}
	for _, id := range ids {
		j := r.job()
		j.ID = id
		out = append(out, j)
	}
	return out, nil
}

func (r *recorder) WaitAny(ctx context.Context, ids []entropy.JobID, limit time.Duration) ([]*entropy.Job, error) {
	done, err := r.Wait(ctx, ids, limit)
	r.got = append(r.got, "any")
	return done, err
}

func (r *recorder) Events(_ context.Context, f entropy.EventFilter) (out entropy.EventPage, err error) {
	r.call(&out, f)
	return out, nil
}

func (r *recorder) Log(_ context.Context, q entropy.LogQuery) (out entropy.LogChunk, err error) {
	r.call(&out, q)
	return out, nil
}

const (
	content  = "content"
	otherSum = "ed7002b439e9ac845f22357d822bac1444730fbdb6016d3ec9432297b9ec9f73"
)

func (r *recorder) OpenArtifact(_ context.Context, id entropy.JobID, name string) (io.ReadCloser, entropy.Artifact, error) {
	r.got = []any{id, name}
	return io.NopCloser(strings.NewReader(content)), entropy.Artifact{Name: name, SHA256: otherSum, Size: int64(len(content))}, nil
}

func (r *recorder) ArchiveArtifacts(_ context.Context, q entropy.ArtifactQuery) (io.ReadCloser, error) {
	r.got = []any{q}
	return io.NopCloser(strings.NewReader(content)), nil
}

func (r *recorder) PutBlob(_ context.Context, sum string, size int64, in io.Reader) error {
	b, err := io.ReadAll(in)
	r.got = []any{sum, size, string(b)}
	return err
}

func (r *recorder) HasBlobs(_ context.Context, sums []string) ([]string, error) {
	r.got = []any{sums}
	return sums[:1], nil
}

func (r *recorder) Workers(context.Context) (out []entropy.WorkerInfo, err error) {
	r.call(&out)
	return out, nil
}

func (r *recorder) SetWorker(_ context.Context, id entropy.WorkerID, mode entropy.WorkerMode, op entropy.Operation) (out entropy.WorkerInfo, err error) {
	r.call(&out, id, mode, op)
	return out, nil
}

func (r *recorder) Policy(context.Context) (out entropy.Policy, err error) {
	r.call(&out)
	return out, nil
}

func (r *recorder) SetPolicy(_ context.Context, p entropy.Policy, op entropy.Operation) (out entropy.Policy, err error) {
	r.call(&out, p, op)
	return out, nil
}

func (r *recorder) Explain(_ context.Context, id entropy.JobID) (out entropy.Explanation, err error) {
	r.call(&out, id)
	return out, nil
}

func (r *recorder) Status(context.Context) (out entropy.Status, err error) {
	r.call(&out)
	return out, nil
}

func (r *recorder) Register(_ context.Context, q jobs.Registration) (out jobs.Registered, err error) {
	r.call(&out, q)
	return out, nil
}

func (r *recorder) Claim(_ context.Context, q jobs.ClaimRequest) (out jobs.ClaimReply, err error) {
	r.call(&out, q)
	return out, nil
}

func (r *recorder) Ack(_ context.Context, q jobs.AckRequest) (out []jobs.ItemResult, err error) {
	r.call(&out, q)
	return out, nil
}

func (r *recorder) Refuse(_ context.Context, q jobs.RefuseRequest) (out []jobs.ItemResult, err error) {
	r.call(&out, q)
	return out, nil
}

func (r *recorder) Heartbeat(_ context.Context, q jobs.Heartbeat) (out jobs.HeartbeatReply, err error) {
	r.call(&out, q)
	return out, nil
}

func (r *recorder) Directives(_ context.Context, q jobs.DirectivesRequest) (out jobs.Directives, err error) {
	r.call(&out, q)
	return out, nil
}

func (r *recorder) Complete(_ context.Context, q jobs.CompleteRequest) (out []jobs.CompletionReply, err error) {
	r.call(&out, q)
	return out, nil
}

func (r *recorder) StageArtifact(_ context.Context, u jobs.ArtifactUpload, in io.Reader) (int64, error) {
	b, err := io.ReadAll(in)
	r.got = []any{u, string(b)}
	return 77, err
}

func (r *recorder) StageArtifacts(_ context.Context, job entropy.JobID, a entropy.AssignmentID, archive io.Reader) ([]string, error) {
	b, err := io.ReadAll(archive)
	r.got = []any{job, a, string(b)}
	return []string{otherSum}, err
}

func (r *recorder) AppendLog(_ context.Context, u jobs.LogUpload, p []byte) (int64, error) {
	r.got = []any{u, string(p)}
	return 78, nil
}

func (r *recorder) OpenBlob(_ context.Context, sum string, offset int64) (io.ReadCloser, error) {
	r.got = []any{sum, offset}
	return io.NopCloser(strings.NewReader(content)), nil
}

func (r *recorder) Leave(_ context.Context, q jobs.LeaveRequest) error {
	r.got = []any{q}
	return nil
}

// filler sets every exported field of a value, each to a different value. Slices and maps get two elements.
type filler struct{ n int }

func (f *filler) fill(v any) { f.set(reflect.ValueOf(v).Elem()) }

func (f *filler) set(v reflect.Value) {
	f.n++
	switch v.Interface().(type) {
	case time.Time:
		v.Set(reflect.ValueOf(time.Date(2026, 1, 2, 3, 4, f.n%60, 5_000_000, time.UTC)))
		return
	case json.RawMessage:
		v.SetBytes(fmt.Appendf(nil, `{"n":%d}`, f.n))
		return
	case entropy.State:
		v.SetString(string(entropy.Running))
		return
	case actions.ActionState:
		v.SetString(string(entropy.ActionSucceeded))
		return
	case *actions.ActionSpec: // the only recursive type
		v.Set(reflect.ValueOf(&actions.ActionSpec{Command: "other"}))
		return
	case entropy.Position:
		v.Set(reflect.ValueOf(entropy.Position{Epoch: 3, Seq: uint64(f.n)}))
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				f.set(v.Field(i))
			}
		}
		derive(v.Addr().Interface())
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.set(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		f.set(v.Index(0))
		f.set(v.Index(1))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range 2 {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			f.set(key)
			f.set(value)
			v.SetMapIndex(key, value)
		}
	case reflect.String:
		v.SetString(fmt.Sprintf("v%d", f.n))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(f.n))
	case reflect.Uint64, reflect.Uint32, reflect.Uint8:
		v.SetUint(uint64(f.n % 200))
	case reflect.Float64:
		v.SetFloat(float64(f.n) / 2)
	default:
		panic("cannot fill " + v.Type().String())
	}
}

// derive sets the fields that the server computes from the others.
func derive(v any) {
	switch v := v.(type) {
	case *actions.Action:
		v.Status = v.Describe()
	case *entropy.WorkerInfo:
		for i := range v.GPUStates {
			v.GPUStates[i] = v.GPUState(&v.Devices[i])
		}
	}
}

// filled returns a value with every field set.
func filled[T any]() (v T) {
	(&filler{n: 100}).fill(&v)
	return v
}

// trip is the fixture for round-trip tests: an HTTP server whose service is a recorder.
type trip struct {
	t   *testing.T
	w   *world
	rec *recorder
}

func newTrip(t *testing.T) *trip {
	rec := &recorder{fill: func(v any) { (&filler{n: 10}).fill(v) }}
	w := newWorld(t, rec, rec, nil)
	w.knowWorker("w1")
	return &trip{t, w, rec}
}

// check fails the test unless the service was called with args and its response reached the client.
func (c *trip) check(name string, err error, got, want any, args ...any) {
	c.t.Helper()
	if err != nil {
		c.t.Errorf("%s: %v", name, err)
		return
	}
	if len(c.rec.got)+len(args) > 0 && !reflect.DeepEqual(c.rec.got, args) {
		c.t.Errorf("%s: the service was asked\n %+v, want\n %+v", name, c.rec.got, args)
	}
	if !reflect.DeepEqual(got, want) {
		c.t.Errorf("%s: the client got\n %+v, want\n %+v", name, got, want)
	}
}

// answer returns the value that the recorder responds with for the type of v.
func (c *trip) answer(v any) any {
	c.rec.fill(v)
	return reflect.ValueOf(v).Elem().Interface()
}

// proves I-2, I-3: every field of every Service method survives the round trip over HTTP.
func TestServiceCarriesEveryField(t *testing.T) {
	c := newTrip(t)
	rec, check, answer, ctx := c.rec, c.check, c.answer, t.Context()
	var s entropy.Service = c.w.adminClient()

	op := entropy.Operation{ID: "op-1", Reason: "why"}
	subs := filled[[]entropy.Submission]()
	submitted, err := s.Submit(ctx, subs)
	one := answer(new(entropy.SubmitResult)).(entropy.SubmitResult)
	check("Submit", err, submitted, []entropy.SubmitResult{one, one}, subs)
	job, err := s.Job(ctx, "j1")
	check("Job", err, job, rec.job(), entropy.JobID("j1"))
	f := filled[entropy.JobFilter]()
	f.Collapse = false   // the overview answers such a list, not the service
	f.OmitActors = false // only the control plane sets it
	page, err := s.Jobs(ctx, f)
	brief := rec.job()
	brief.Spec.Env, brief.Submitted.Env = nil, nil // the filter has OmitEnv
	for i := range brief.Edits {
		brief.Edits[i].Change.Set.Env = nil
	}
	check("Jobs", err, page, entropy.JobPage{Jobs: []*entropy.Job{brief, brief}, Next: "c"}, f)
	job, err = s.Cancel(ctx, "j1", op)
	check("Cancel", err, job, rec.job(), entropy.JobID("j1"), op)
	job, err = s.Retry(ctx, "j1", op)
	check("Retry", err, job, rec.job(), entropy.JobID("j1"), op)
	job, err = s.Hold(ctx, "j1", op)
	check("Hold", err, job, rec.job(), "hold", entropy.JobID("j1"), op)
	job, err = s.Release(ctx, "j1", op)
	check("Release", err, job, rec.job(), "release", entropy.JobID("j1"), op)
	job, err = s.Prioritize(ctx, "j1", -3, op)
	check("Prioritize", err, job, rec.job(), entropy.JobID("j1"), -3, op)
	br := entropy.BulkRequest{Verb: entropy.VerbPrioritize, Priority: 4, DryRun: true, Filter: filled[entropy.JobFilter](), Operation: op}
	br.Filter.OmitEnv, br.Filter.Fold, br.Filter.Collapse, br.Filter.Group = false, false, false, false // these options apply only to job lists, not to bulk requests
	br.Filter.OmitActors = false
	bulk, err := s.Bulk(ctx, br)
	changed := answer(new(entropy.BulkReply)).(entropy.BulkReply)
	for _, item := range changed.Items {
		omitInternal(item.Job)
	}
	check("Bulk", err, bulk, changed, br)
	ended := rec.job()
	ended.ID = "j1"
	done, err := s.Wait(ctx, []entropy.JobID{"j1"}, time.Minute)
	check("Wait", err, done, []*entropy.Job{ended}, []entropy.JobID{"j1"})
	done, err = s.WaitAny(ctx, []entropy.JobID{"j1"}, time.Minute)
	check("WaitAny", err, done, []*entropy.Job{ended}, []entropy.JobID{"j1"}, "any")
	ef := entropy.EventFilter{After: entropy.Position{Epoch: 2, Seq: 9}, Entity: "job:j1", Type: "job.", Limit: 7, Wait: time.Second}
	events, err := s.Events(ctx, ef)
	check("Events", err, events, answer(new(entropy.EventPage)), ef)
	lq := entropy.LogQuery{JobID: "j1", Stream: "stderr", Attempt: 2, Offset: -9, Limit: 8, Wait: time.Second}
	chunk, err := s.Log(ctx, lq)
	check("Log", err, chunk, answer(new(entropy.LogChunk)), lq)
	body, art, err := s.OpenArtifact(ctx, "j1", "a b/c?#%.txt")
	check("OpenArtifact", err, art, entropy.Artifact{Name: "a b/c?#%.txt", SHA256: otherSum, Size: 7}, entropy.JobID("j1"), "a b/c?#%.txt")
	wantContent(t, body)
	some := entropy.ArtifactQuery{JobID: "j1", Attempt: 2, Skip: 3, Names: []string{"a b", "c"}}
	body, err = s.ArchiveArtifacts(ctx, some)
	check("ArchiveArtifacts", err, nil, nil, some)
	wantContent(t, body)
	err = s.PutBlob(ctx, otherSum, 7, strings.NewReader(content))
	check("PutBlob", err, nil, nil, otherSum, int64(7), content)
	missing, err := s.HasBlobs(ctx, []string{otherSum, sha(nil)})
	check("HasBlobs", err, missing, []string{otherSum}, []string{otherSum, sha(nil)})
	workers, err := s.Workers(ctx)
	check("Workers", err, workers, answer(new([]entropy.WorkerInfo)))
	info, err := s.SetWorker(ctx, "w2", jobs.WorkerQuarantine, op)
	check("SetWorker", err, info, answer(new(entropy.WorkerInfo)), entropy.WorkerID("w2"), jobs.WorkerQuarantine, op)
	policy, err := s.Policy(ctx)
	check("Policy", err, policy, answer(new(entropy.Policy)))
	policy, err = s.SetPolicy(ctx, filled[entropy.Policy](), op)
	check("SetPolicy", err, policy, answer(new(entropy.Policy)), filled[entropy.Policy](), op)
	x, err := s.Explain(ctx, "j1")
	check("Explain", err, x, answer(new(entropy.Explanation)), entropy.JobID("j1"))
	status, err := s.Status(ctx)
	check("Status", err, status, answer(new(entropy.Status)))
}

// proves W-3: every field of every WorkerService method survives the round trip over HTTP.
func TestWorkerServiceCarriesEveryField(t *testing.T) {
	c := newTrip(t)
	check, answer, ctx := c.check, c.answer, t.Context()
	var ws service.WorkerService = c.w.dialWorker(workerclient.Config{Key: c.w.key("w1")})

	reg := filled[jobs.Registration]()
	reg.KeyHash = c.w.fabric().KeyHash("w1")
	registered, err := ws.Register(ctx, reg)
	check("Register", err, registered, answer(new(jobs.Registered)), reg)
	claim := jobs.ClaimRequest{Incarnation: 3, ClaimSeq: 4, Want: 5, Wait: entropy.Duration(6 * time.Second)}
	claimed, err := ws.Claim(ctx, claim)
	check("Claim", err, claimed, answer(new(jobs.ClaimReply)), claim)
	ack := filled[jobs.AckRequest]()
	items, err := ws.Ack(ctx, ack)
	check("Ack", err, items, answer(new([]jobs.ItemResult)), ack)
	refusals := filled[jobs.RefuseRequest]()
	items, err = ws.Refuse(ctx, refusals)
	check("Refuse", err, items, answer(new([]jobs.ItemResult)), refusals)
	beat := filled[jobs.Heartbeat]()
	beat.Seq = 1<<64 - 1
	reply, err := ws.Heartbeat(ctx, beat)
	check("Heartbeat", err, reply, answer(new(jobs.HeartbeatReply)), beat)
	dq := jobs.DirectivesRequest{Incarnation: 3, Known: 9, Wait: entropy.Duration(time.Second)}
	directives, err := ws.Directives(ctx, dq)
	check("Directives", err, directives, answer(new(jobs.Directives)), dq)
	completions := filled[jobs.CompleteRequest]()
	replies, err := ws.Complete(ctx, completions)
	check("Complete", err, replies, answer(new([]jobs.CompletionReply)), completions)
	up := jobs.ArtifactUpload{JobID: "j1", AssignmentID: "a1", SHA256: otherSum, Size: 100, Offset: 50}
	size, err := ws.StageArtifact(ctx, up, bytes.NewReader([]byte(content)))
	check("StageArtifact", err, size, int64(77), up, content)
	size, err = ws.StageArtifact(ctx, up, struct{ io.Reader }{strings.NewReader(content)}) // the wrapper hides the reader's length
	check("StageArtifact", err, size, int64(77), up, content)
	missing, err := ws.StageArtifacts(ctx, "j1", "a1", strings.NewReader(content))
	check("StageArtifacts", err, missing, []string{otherSum}, entropy.JobID("j1"), entropy.AssignmentID("a1"), content)
	lu := jobs.LogUpload{JobID: "j1", AssignmentID: "a1", Stream: "stderr", Offset: 12}
	size, err = ws.AppendLog(ctx, lu, []byte(content))
	check("AppendLog", err, size, int64(78), lu, content)
	blob, err := ws.OpenBlob(ctx, otherSum, 5)
	check("OpenBlob", err, nil, nil, otherSum, int64(5))
	wantContent(t, blob)
	err = ws.Leave(ctx, jobs.LeaveRequest{Incarnation: 3, Final: true})
	check("Leave", err, nil, nil, jobs.LeaveRequest{Incarnation: 3, Final: true})
}

func wantContent(t *testing.T, r io.ReadCloser) {
	t.Helper()
	b, err := io.ReadAll(r)
	if err != nil || string(b) != content {
		t.Errorf("content %q %v", b, err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}
