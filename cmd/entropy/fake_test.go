package main

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/jobref"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden files")

// The exit codes, as the manual documents them.
const (
	exitOK          = 0
	exitError       = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitNotAllowed  = 4
	exitConflict    = 5
	exitUnreachable = 6
	exitJobFailed   = 7
	exitTimedOut    = 8
)

// noon is the fixed current time in these tests.
var noon = time.Date(2026, 11, 20, 12, 0, 0, 0, time.UTC)

// fakeService is an in-memory control plane that returns the data that a test has set.
type fakeService struct {
	cli.Client // nil, so an unexpected method call panics

	mu      sync.Mutex
	errs    []error // one is returned per call, in order; a nil entry lets the call proceed
	calls   []string
	jobs    map[entropy.JobID]*entropy.Job
	order   []*entropy.Job
	next    string
	filter  entropy.JobFilter
	subs    []entropy.Submission
	blobs   map[string][]byte
	alsoPut entropy.Service // if set, each uploaded blob is also stored here
	pieces  map[string][]entropy.LogChunk
	files   map[string][]byte
	workers []entropy.WorkerInfo
	events  []entropy.EventPage
	asked   []entropy.EventFilter
	status  entropy.Status
	policy  entropy.Policy

	explanation entropy.Explanation
	ops         []entropy.Operation
	bulks       []entropy.BulkRequest
	pages       []entropy.BulkReply
	onWait      func(ids []entropy.JobID)
}

func (f *fakeService) WithRetries() entropy.Service { return f }

func (f *fakeService) ResolveJob(ctx context.Context, ref jobs.Ref) (jobs.Resolved, error) {
	found, err := jobref.Resolver{Source: f, Now: func() time.Time { return noon }}.Resolve(ctx, ref)
	if err == nil && found.Job == nil && !ref.Optional {
		found.Job, err = f.Job(ctx, found.ID)
	}
	return found, err
}

func (f *fakeService) ResolveJobs(ctx context.Context, r service.ResolveRequest) (reply service.ResolveReply, _ error) {
	for _, text := range r.Refs {
		found, err := f.ResolveJob(ctx, jobs.Ref{Text: text, Unique: r.Unique, Optional: true})
		if err != nil {
			return reply, err
		}
		reply.Found = append(reply.Found, found)
	}
	return reply, nil
}

func (f *fakeService) call(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, name)
	if len(f.errs) == 0 {
		return nil
	}
	err := f.errs[0]
	f.errs = f.errs[1:]
	return err
}

func (f *fakeService) Submit(_ context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	f.subs = append(f.subs, subs...)
	if err := f.call("submit"); err != nil {
		return nil, err
	}
	out := make([]entropy.SubmitResult, len(subs))
	for i, s := range subs {
		out[i] = entropy.SubmitResult{ID: s.ID, Created: true}
		if s.ID == "" {
			out[i].ID = entropy.JobID("by-key-" + s.IdempotencyKey)
		}
	}
	return out, nil
}

func (f *fakeService) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	if err := f.call("job"); err != nil {
		return nil, err
	}
	if j := f.jobs[id]; j != nil {
		return j, nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "there is no job %s", id)
}

func (f *fakeService) Jobs(_ context.Context, filter entropy.JobFilter) (entropy.JobPage, error) {
	f.filter = filter
	return entropy.JobPage{Jobs: f.order, Next: f.next}, f.call("jobs")
}

func (f *fakeService) Cancel(_ context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	f.ops = append(f.ops, op)
	if err := f.call("cancel " + string(id)); err != nil {
		return nil, err
	}
	return f.jobs[id], nil
}

func (f *fakeService) Retry(_ context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	f.ops = append(f.ops, op)
	return &entropy.Job{ID: id + "-again"}, f.call("retry " + string(id))
}

// Wait returns immediately if all the jobs have ended. Otherwise it sleeps for the duration max and returns those that have.
func (f *fakeService) Wait(ctx context.Context, ids []entropy.JobID, max time.Duration) ([]*entropy.Job, error) {
	if err := f.call("wait"); err != nil {
		return nil, err
	}
	if f.onWait != nil {
		f.onWait(ids)
	}
	ended := f.ended(ids)
	if len(ended) == len(ids) {
		return ended, nil
	}
	select {
	case <-time.After(max):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return f.ended(ids), nil
}

func (f *fakeService) ended(ids []entropy.JobID) (out []*entropy.Job) {
	for _, id := range ids {
		if j := f.jobs[id]; j != nil && j.State.Terminal() {
			out = append(out, j)
		}
	}
	return out
}

func (f *fakeService) HasBlobs(_ context.Context, sums []string) (missing []string, err error) {
	f.mu.Lock()
	for _, s := range sums {
		if _, ok := f.blobs[s]; !ok {
			missing = append(missing, s)
		}
	}
	f.mu.Unlock()
	return missing, f.call("has")
}

func (f *fakeService) PutBlob(ctx context.Context, sum string, size int64, r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if got := sha256.Sum256(b); hex.EncodeToString(got[:]) != sum || int64(len(b)) != size {
		return entropy.Errorf(entropy.CodeInvalid, "the content differs")
	}
	f.mu.Lock()
	f.blobs[sum] = b
	f.mu.Unlock()
	if f.alsoPut != nil {
		return f.alsoPut.PutBlob(ctx, sum, size, strings.NewReader(string(b)))
	}
	return f.call("put")
}

func (f *fakeService) Log(_ context.Context, q entropy.LogQuery) (entropy.LogChunk, error) {
	if err := f.call("log " + q.Stream); err != nil {
		return entropy.LogChunk{}, err
	}
	chunks := f.pieces[q.Stream]
	if len(chunks) == 0 {
		return entropy.LogChunk{}, errors.New("the log is asked for too often")
	}
	f.pieces[q.Stream] = chunks[1:]
	return chunks[0], nil
}

// Output returns no chunks, so the command reads them with Log.
func (f *fakeService) Output(_ context.Context, id entropy.JobID, _ service.OutputQuery) (service.OutputPage, error) {
	j := f.jobs[id]
	if j == nil {
		j = &entropy.Job{ID: id, State: entropy.Running}
	}
	return service.OutputPage{Job: j, Outputs: []service.Output{{Job: j}}}, nil
}

func (f *fakeService) OpenArtifact(_ context.Context, id entropy.JobID, name string) (io.ReadCloser, entropy.Artifact, error) {
	return io.NopCloser(bytes.NewReader(f.files[name])), entropy.Artifact{Name: name}, f.call("open " + name)
}

func (f *fakeService) ArchiveArtifacts(_ context.Context, q entropy.ArtifactQuery) (io.ReadCloser, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, a := range f.jobs[q.JobID].Artifacts[q.Skip:] {
		if err := w.WriteHeader(&tar.Header{Name: a.Name, Size: int64(len(f.files[a.Name])), Mode: 0o644}); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.files[a.Name]); err != nil {
			return nil, err
		}
	}
	return io.NopCloser(&b), f.call("archive")
}

func (f *fakeService) Workers(context.Context) ([]entropy.WorkerInfo, error) {
	return f.workers, f.call("workers")
}

func (f *fakeService) SetWorker(_ context.Context, id entropy.WorkerID, mode entropy.WorkerMode, op entropy.Operation) (entropy.WorkerInfo, error) {
	f.ops = append(f.ops, op)
	if err := f.call("set " + string(id) + " " + string(mode)); err != nil {
		return entropy.WorkerInfo{}, err
	}
	return entropy.WorkerInfo{ID: id, State: jobs.WorkerAlive, Draining: mode == jobs.WorkerDrain}, nil
}

func (f *fakeService) Policy(context.Context) (entropy.Policy, error) {
	return f.policy, f.call("policy")
}

func (f *fakeService) SetPolicy(_ context.Context, p entropy.Policy, op entropy.Operation) (entropy.Policy, error) {
	f.ops = append(f.ops, op)
	if err := f.call("set policy"); err != nil {
		return entropy.Policy{}, err
	}
	p.Version++
	f.policy = p
	return p, nil
}

func (f *fakeService) Explain(_ context.Context, id entropy.JobID) (entropy.Explanation, error) {
	x := f.explanation
	x.JobID = id
	return x, f.call("explain " + string(id))
}

func (f *fakeService) Events(_ context.Context, filter entropy.EventFilter) (entropy.EventPage, error) {
	f.asked = append(f.asked, filter)
	if filter.Limit < 0 || filter.Limit > 10_000 {
		return entropy.EventPage{}, entropy.Errorf(entropy.CodeInvalid, "limit %d", filter.Limit)
	}
	if err := f.call("events"); err != nil {
		return entropy.EventPage{}, err
	}
	if len(f.events) == 0 {
		return entropy.EventPage{Next: filter.After}, nil
	}
	page := f.events[0]
	f.events = f.events[1:]
	return page, nil
}

func (f *fakeService) Status(context.Context) (entropy.Status, error) {
	return f.status, f.call("status")
}

// bench holds the CLI under test, with its environment and captured output.
type bench struct {
	app            *cli.App
	service        *fakeService
	stdout, stderr bytes.Buffer
	env            map[string]string
	dialed         entropy.ClientConfig
}

// newBench returns a CLI that talks to a fake control plane.
func newBench(t *testing.T) *bench {
	t.Helper()
	b := &bench{
		service: &fakeService{jobs: map[entropy.JobID]*entropy.Job{}, blobs: map[string][]byte{}, pieces: map[string][]entropy.LogChunk{}, files: map[string][]byte{}},
		env:     map[string]string{"ENTROPY_TOKEN": "secret", "XDG_STATE_HOME": t.TempDir()},
	}
	b.app = &cli.App{
		Version: programVersion(),
		Stdin:   strings.NewReader(""), Stdout: &b.stdout, Stderr: &b.stderr,
		Env: func(k string) string { return b.env[k] },
		Now: func() time.Time { return noon },
		Dial: func(c entropy.ClientConfig) (cli.Client, error) {
			b.dialed = c
			return b.service, nil
		},
	}
	return b
}

// run runs one command line and returns its exit code.
func (b *bench) run(args ...string) int {
	b.stdout.Reset()
	b.stderr.Reset()
	return b.app.Run(context.Background(), rootFor(b.app, args), args)
}

// golden compares got with a file of testdata, or rewrites it.
func golden(t *testing.T, name, got string) {
	t.Helper()
	file := filepath.Join("testdata", name)
	if *rewrite {
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s differs; run go test -rewrite if that is meant\n--- got\n%s--- want\n%s", name, got, want)
	}
}

// errDisabled is the error that a control plane returns for a feature that is switched off.
var errDisabled = entropy.Errorf(entropy.CodeNotFound, "disabled")

func (f *fakeService) Attention(context.Context) (service.Attention, error) {
	a := service.Attention{Concerns: []service.Concern{}}
	for _, alarm := range f.status.Alarms {
		a.Concerns = append(a.Concerns, service.Concern{Kind: service.ConcernAlarm, Key: "alarm:" + alarm, Title: alarm})
	}
	return a, nil
}

func (f *fakeService) Entropy(context.Context, bool) (entropy.EntropyStatus, error) {
	return entropy.EntropyStatus{}, errDisabled
}

func (f *fakeService) Authority(context.Context) (auth.AuthorityState, error) {
	return auth.AuthorityState{}, entropy.Errorf(entropy.CodeForbidden, "only for admins")
}

func (f *fakeService) Members(context.Context) (auth.MemberList, error) {
	return auth.MemberList{}, errDisabled
}

func (f *fakeService) Commands(context.Context) ([]actions.CommandInfo, error) {
	return nil, errDisabled
}

func (f *fakeService) Session(context.Context) (core.SessionInfo, error) {
	return core.SessionInfo{}, nil
}
