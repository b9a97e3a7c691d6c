package fabric_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/seaweedtest"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

var (
	modelSeed  = flag.Uint64("model-seed", 1, "first seed of TestModel")
	modelSeeds = flag.Uint64("model-seeds", 1, "how many seeds TestModel runs")
	modelSteps = flag.Int("model-steps", testenv.Count(40, 60), "steps of TestModel for each seed")
)

const oneDay = 24 * time.Hour

// proves P-4 (retention): the test submits, pins, prunes, kills, restarts and backs up in random order. Nothing that
// the retention policy protects may be removed, and no job's outcome may change. Every backup that reported success
// must restore completely, unless backup.Scrub reports it as damaged.
func TestModel(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for seed := *modelSeed; seed < *modelSeed+*modelSeeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := newModel(t, seed, filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "backups"))
			m.walk(*modelSteps, m.submit, m.submit, m.submit, m.submit, m.retry, m.pin, m.setRule, m.setRule, m.prune, m.prune, m.prune, m.restart, m.backUp, m.killBackup, m.flipByte)
		})
	}
}

// proves P-4: the same as [TestModel], with the backups on a real S3 server.
func TestModelOnSeaweedFS(t *testing.T) {
	testenv.Release(t, "services")
	testenv.SkipUnderRace(t)
	s3 := seaweedtest.New(t, "..")
	s3.Start()
	s3.MakeBucket()
	m := newModel(t, *modelSeed, filepath.Join(t.TempDir(), "data"), "s3://"+seaweedtest.Bucket+"/entropy")
	m.s3, m.keyFile = s3, filepath.Join(t.TempDir(), "key")
	_, err := backup.CreateKey(m.keyFile)
	m.must(err)
	for _, step := range []func(){m.submit, m.backUp, m.submit, m.killBackup, m.flipByte} { // run each step at least once
		step()
	}
	m.walk(*modelSteps/10, m.submit, m.submit, m.pin, m.setRule, m.prune, m.backUp, m.killBackup, m.flipByte)
}

// walk runs n steps, each chosen at random from steps.
func (m *model) walk(n int, steps ...func()) {
	for range n {
		oneOf(m, steps...)()
	}
	m.checkBackups()
	m.pruneEverything()
}

// proves P-4 (retention): a large array is canceled before all its members were created. While one member is pinned,
// nothing is pruned and all members count as canceled. Once the pin is removed, the members and the array itself are
// pruned.
func TestPruneLargeArray(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	testenv.SkipUnderRace(t)
	m := newModel(t, 1, t.TempDir(), "")
	ctx, s := t.Context(), m.control.Service()
	_, err := s.Submit(ctx, []entropy.Submission{{ID: "large", Hold: true, Array: &entropy.ArraySpec{Last: jobs.MaxArray}, Spec: entropy.JobSpec{Command: []string{"true"}}}})
	m.must(err)
	_, err = s.Cancel(ctx, "large", entropy.Operation{})
	m.must(err)
	m.settle(70)
	for _, pinned := range [][]entropy.JobID{{"large.7"}, nil} {
		m.changeRetention(func(r *service.Retention) { r.Pinned = pinned })
		r, err := fabric.PruneAt(ctx, m.control, time.Now().Add(20*oneDay), false)
		m.must(err)
		j, err := s.Job(ctx, "large")
		if pinned != nil && (err != nil || r.Jobs > 0 || j.Array.States[entropy.Canceled] != jobs.MaxArray+1) {
			t.Errorf("with a pinned member, %d jobs were pruned and the array is %+v, %v", r.Jobs, j, err)
		}
		if pinned == nil && (entropy.ErrorCode(err) != entropy.CodeNotFound || r.Jobs < jobs.ArrayPiece || r.Actions > 0) {
			t.Errorf("without a pin, the report is %+v and the array is %+v, %v", r, j, err)
		}
	}
}

// proves P-4 (retention): a job or array can be retried even if a dependency that succeeded has since been pruned. A
// dependency that failed is not pruned while its dependent is kept, so a retry of the dependent still does not run.
func TestRetryAfterPrune(t *testing.T) {
	t.Parallel()
	m := newModel(t, 1, t.TempDir(), "")
	m.fails = map[entropy.JobID]int{"good": 7, "bad": 0, "job": 7, "array": 7}
	submit := func(id, after entropy.JobID, array *entropy.ArraySpec) {
		sub := entropy.Submission{ID: id, Array: array, Spec: entropy.JobSpec{Command: []string{"true"}, Artifacts: []string{"*"}}}
		if after != "" {
			sub.Spec.After, sub.Spec.Labels = []entropy.Dependency{{Job: after}}, map[string]string{"keep": "forever"}
		}
		m.run(sub, after == "bad")
	}
	submit("good", "", nil)
	submit("bad", "", &entropy.ArraySpec{Last: 1})
	submit("job", "good", nil)
	submit("array", "good", &entropy.ArraySpec{Last: 1})
	submit("doomed", "bad", nil)
	m.putRule(service.RetentionRule{Labels: map[string]string{"keep": "forever"}})
	m.settle(70)
	m.expire(20 * oneDay)
	r, err := fabric.PruneAt(t.Context(), m.control, time.Now().Add(20*oneDay), false)
	if m.check(m.control, m.jobs); err != nil || r.Jobs != 1 {
		t.Fatalf("want only the job good pruned: %+v, %v", r, err)
	}
	for _, id := range []entropy.JobID{"job", "array", "doomed"} {
		m.retryJob(id)
	}
}

// proves P-4 (retention): pinning a job that fails also keeps its retry, with the retry's files.
func TestAPinKeepsTheRetry(t *testing.T) {
	t.Parallel()
	m := newModel(t, 1, t.TempDir(), "")
	m.fails = map[entropy.JobID]int{"pinned": 0, "other": 7}
	for _, id := range []entropy.JobID{"pinned", "other"} {
		m.run(entropy.Submission{ID: id, Spec: entropy.JobSpec{Command: []string{"true"}, Artifacts: []string{"*"}}}, false)
	}
	m.changeRetention(func(r *service.Retention) { r.Pinned = []entropy.JobID{"pinned"} })
	retry, err := m.control.Service().Retry(t.Context(), "pinned", entropy.Operation{})
	m.must(err)
	m.fails[retry.ID] = 7
	m.finish(retry.ID, false)
	m.pins["pinned"], m.pins[retry.ID] = true, true
	m.putRule(service.RetentionRule{Jobs: entropy.Duration(10 * oneDay), Files: entropy.Duration(oneDay)})
	m.settle(70)
	m.expire(20 * oneDay)
	r, err := fabric.PruneAt(t.Context(), m.control, time.Now().Add(20*oneDay), false)
	if m.check(m.control, m.jobs); err != nil || r.Jobs != 1 {
		t.Errorf("want only the job other pruned: %+v, %v", r, err)
	}
}

// modelJob is what the model knows of a finished job or array.
type modelJob struct {
	state   entropy.State
	queue   string
	labels  map[string]string
	array   entropy.JobID // the array that the job is a member of, if any
	members []entropy.JobID
	ran     bool // it has output, and an artifact if it succeeded
	doomed  bool // a dependency did not succeed, so the job must not run
	events  int
	// Whether a prune was allowed to remove the job, its output or its files.
	expired, outputExpired, filesExpired bool
}

type modelJobs map[entropy.JobID]modelJob

// model drives a control plane, acts as its worker, and tracks which data must still exist.
type model struct {
	t       *testing.T
	rand    *rand.Rand
	dir     string
	control *fabric.Control
	stop    func()
	options []func(*fabric.ControlConfig)

	worker      service.WorkerService
	incarnation uint64
	claims      uint64

	jobs  modelJobs
	fails map[entropy.JobID]int // replaces the random index of an array's failing member; for a plain job, 0 or 1 makes it fail
	order []entropy.JobID       // oldest first
	rules map[string]service.RetentionRule
	pins  map[entropy.JobID]bool

	place   string
	keyFile string
	s3      *seaweedtest.Server     // nil if the backups are in a directory
	backups map[string]*modelBackup // those that reported success, by name
}

func newModel(t *testing.T, seed uint64, dir, place string, options ...func(*fabric.ControlConfig)) *model {
	m := &model{t: t, rand: rand.New(rand.NewPCG(seed, 32)), dir: dir, place: place, options: options, jobs: make(modelJobs),
		rules: make(map[string]service.RetentionRule), pins: make(map[entropy.JobID]bool), backups: make(map[string]*modelBackup)}
	m.start()
	t.Cleanup(func() { m.stop() })
	m.register()
	m.putRule(service.RetentionRule{Jobs: entropy.Duration(10 * oneDay)})
	return m
}

func (m *model) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func oneOf[T any](m *model, of ...T) T { return of[m.rand.IntN(len(of))] }

func openModel(ctx context.Context, dir string, options ...func(*fabric.ControlConfig)) (*fabric.Control, error) {
	conf := fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0", LeaseTTL: 10 * time.Minute, NoDiscovery: true,
		Bus: fabric.BusConfig{Off: true}, Analyzer: fabric.AnalyzerConfig{Off: true}}
	for _, set := range options {
		set(&conf)
	}
	return fabric.OpenControl(ctx, conf)
}

func (m *model) open(dir string) *fabric.Control {
	c, err := openModel(m.t.Context(), dir, m.options...)
	m.must(err)
	return c
}

func (m *model) start() {
	c := m.open(m.dir)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := c.Run(ctx); err != nil {
			m.t.Error(err)
		}
	}()
	m.control, m.stop = c, func() { cancel(); <-done }
}

func (m *model) register() {
	m.worker = service.AsWorker(fabric.WorkerService(m.control), core.Principal{Role: core.RoleWorker, Name: "w", KeyHash: "key"})
	r, err := m.worker.Register(m.t.Context(), jobs.Registration{Nonce: entropy.NewID(), BootID: "boot", SpoolID: "spool", Slots: 8, KeyHash: "key"})
	m.must(err)
	m.incarnation, m.claims = r.Incarnation, 0
}

func (m *model) restart() {
	m.t.Log("restart")
	m.stop()
	m.start()
	m.register()
	m.check(m.control, m.jobs)
}

// some returns a job or an array that still exists, or "".
func (m *model) some() entropy.JobID {
	ids := slices.DeleteFunc(slices.Clone(m.order), func(id entropy.JobID) bool { _, ok := m.jobs[id]; return !ok })
	if len(ids) == 0 {
		return ""
	}
	return oneOf(m, ids...)
}

func (m *model) submit() {
	sub := entropy.Submission{ID: entropy.JobID(fmt.Sprint("j", len(m.order))), Spec: entropy.JobSpec{Command: []string{"true"}, Artifacts: []string{"*"}, Queue: oneOf(m, "", "ci"),
		Labels: oneOf(m, map[string]string{}, map[string]string{"a": "1"}, map[string]string{"b": "1"}, map[string]string{"a": "1", "b": "1"})}}
	if m.rand.IntN(3) == 0 {
		sub.Array = &entropy.ArraySpec{Last: 1 + m.rand.IntN(3)}
	}
	doomed := false
	if up := m.some(); up != "" && m.rand.IntN(2) == 0 {
		sub.Spec.After, doomed = []entropy.Dependency{{Job: up}}, m.jobs[up].state != entropy.Succeeded
	}
	m.t.Log("submit", sub.ID, sub.Spec.Queue, sub.Spec.Labels, sub.Array, sub.Spec.After)
	m.run(sub, doomed)
}

func (m *model) run(sub entropy.Submission, doomed bool) {
	r, err := m.control.Service().Submit(m.t.Context(), []entropy.Submission{sub})
	m.must(err)
	if r[0].Error != nil {
		m.t.Fatal(r[0].Error)
	}
	m.finish(sub.ID, doomed)
}

func (m *model) retry() {
	if id := m.some(); id != "" {
		m.retryJob(id)
	}
}

func (m *model) retryJob(id entropy.JobID) {
	j, err := m.control.Service().Retry(m.t.Context(), id, entropy.Operation{})
	m.must(err)
	m.t.Log("retry", id, "as", j.ID)
	doomed := m.jobs[id].doomed
	needed := slices.DeleteFunc(slices.Clone(j.Spec.After), func(d entropy.Dependency) bool { return d.On == jobs.OnEnd })
	if doomed && len(needed) > 0 { // the retry waits for the retries of its dependencies, which may have succeeded
		m.t.Log("it waits for", j.Spec.After)
		doomed = slices.ContainsFunc(needed, func(d entropy.Dependency) bool { return m.jobs[d.Job].state != entropy.Succeeded })
	}
	m.finish(j.ID, doomed)
}

// finish acts as the worker until a job or array has ended, and records the outcome in the model.
func (m *model) finish(id entropy.JobID, doomed bool) {
	ctx, s := m.t.Context(), m.control.Service()
	fails := m.rand.IntN(8) // index of the failing member; it may be beyond the end of the array
	if fixed, ok := m.fails[id]; ok {
		fails = fixed
	}
	await.Until(m.t, "the job ends", func() bool {
		m.claims++
		r, err := m.worker.Claim(ctx, jobs.ClaimRequest{Incarnation: m.incarnation, ClaimSeq: m.claims, Want: 8})
		m.must(err)
		for _, a := range r.Assignments {
			if doomed {
				m.t.Fatalf("%s runs although its dependency did not succeed", a.JobID)
			}
			m.execute(a, a.Spec.Array != nil && a.Spec.Array.Index == fails || a.Spec.Array == nil && fails < 2)
		}
		j, err := s.Job(ctx, id)
		m.must(err)
		return j.State.Terminal()
	})
	page, err := s.Jobs(ctx, entropy.JobFilter{Array: id})
	m.must(err)
	var members []entropy.JobID
	for _, j := range slices.Backward(page.Jobs) {
		members = append(members, j.ID)
	}
	for _, one := range append([]entropy.JobID{id}, members...) {
		j, err := s.Job(ctx, one)
		m.must(err)
		k := modelJob{state: j.State, queue: j.QueueName(), labels: j.Spec.Labels, members: members, ran: len(j.Attempts) > 0, doomed: doomed}
		if one != id {
			k.array, k.members = id, nil
		}
		await.Until(m.t, "the job's last event", func() bool { // it is published just after the job's state
			k.events = m.countEvents(s, one, k)
			return j.Array != nil || k.events >= int(j.Version)
		})
		m.jobs[one], m.order = k, append(m.order, one)
	}
}

// execute runs an attempt. Its output and its artifact both hold the job's ID.
func (m *model) execute(a jobs.Assignment, fails bool) {
	ctx, text := m.t.Context(), string(a.JobID)
	_, err := m.worker.Ack(ctx, jobs.AckRequest{Incarnation: m.incarnation, Items: []entropy.Held{{JobID: a.JobID, AssignmentID: a.AssignmentID}}})
	m.must(err)
	_, err = m.worker.AppendLog(ctx, jobs.LogUpload{JobID: a.JobID, AssignmentID: a.AssignmentID, Stream: "stdout"}, []byte(text))
	m.must(err)
	c := jobs.Completion{JobID: a.JobID, AssignmentID: a.AssignmentID, SpoolID: "spool", Outcome: jobs.OutcomeFailed, Reason: entropy.ReasonExit, ExitCode: new(1), Permanent: true}
	if !fails {
		file := entropy.Artifact{Name: "result", SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(text))), Size: int64(len(text))}
		_, err = m.worker.StageArtifact(ctx, jobs.ArtifactUpload{JobID: a.JobID, AssignmentID: a.AssignmentID, SHA256: file.SHA256, Size: file.Size}, strings.NewReader(text))
		m.must(err)
		c.Outcome, c.Reason, c.ExitCode, c.Permanent, c.Artifacts = jobs.OutcomeSucceeded, "", new(0), false, []entropy.Artifact{file}
	}
	r, err := m.worker.Complete(ctx, jobs.CompleteRequest{Incarnation: m.incarnation, Items: []jobs.Completion{c}})
	if err != nil || r[0].Verdict != jobs.VerdictAccepted {
		m.t.Fatal(r, err)
	}
}

func (m *model) changeRetention(change func(*service.Retention)) {
	m.t.Helper()
	p, err := m.control.Service().Policy(m.t.Context())
	m.must(err)
	change(&p.Retention)
	_, err = m.control.Service().SetPolicy(m.t.Context(), p, entropy.Operation{})
	m.must(err)
}

func (m *model) pin() {
	if id := m.some(); id != "" {
		if m.pins[id] = !m.pins[id]; !m.pins[id] {
			delete(m.pins, id)
		}
		m.t.Log("pins", m.pins)
		m.changeRetention(func(r *service.Retention) { r.Pinned = slices.Sorted(maps.Keys(m.pins)) })
	}
}

func (m *model) setRule() {
	days := func(of ...int) entropy.Duration { return entropy.Duration(time.Duration(oneOf(m, of...)) * oneDay) }
	m.putRule(service.RetentionRule{Queue: oneOf(m, "", "", "", "ci"), Labels: oneOf(m, nil, map[string]string{"a": "1"}, map[string]string{"b": "1"}),
		Jobs: days(0, 10, 10, 30), Output: days(0, 0, 3), Files: days(0, 0, 3), MaxJobs: oneOf(m, 0, 0, 3)})
}

func (m *model) putRule(rule service.RetentionRule) {
	m.t.Logf("rule %+v", rule)
	m.rules[fmt.Sprint(rule.Queue, rule.Labels)] = rule
	m.changeRetention(func(r *service.Retention) { r.Set(rule) })
}

// rulesOf returns the most specific rules that match a job.
func (m *model) rulesOf(j modelJob) []service.RetentionRule {
	var byRank [4][]service.RetentionRule
	for _, r := range m.rules {
		if rank := 2*len(r.Labels) + min(1, len(r.Queue)); r.Fits(j.queue, j.labels) {
			byRank[rank] = append(byRank[rank], r)
		}
	}
	for _, rules := range slices.Backward(byRank[:]) {
		if len(rules) > 0 {
			return rules
		}
	}
	return nil
}

// expire records what a prune may remove if all jobs have the given age.
func (m *model) expire(age time.Duration) {
	over := func(d entropy.Duration) bool { return d > 0 && age > d.D() }
	newer := make(map[string]int) // jobs that each rule has matched
	for _, id := range slices.Backward(m.order) {
		j, ok := m.jobs[id]
		rules := m.rulesOf(j)
		if !ok || j.members != nil || m.pins[id] || m.pins[j.array] || rules == nil {
			continue
		}
		job, output, files := true, true, true
		for _, r := range rules {
			key := fmt.Sprint(r.Queue, r.Labels)
			newer[key]++
			goes := over(r.Jobs) || r.MaxJobs > 0 && newer[key] > r.MaxJobs && age > service.MinRetention
			job, output, files = job && goes, output && (goes || over(r.Output)), files && (goes || over(r.Files))
		}
		j.expired, j.outputExpired, j.filesExpired = j.expired || job, j.outputExpired || output, j.filesExpired || files
		m.jobs[id] = j
	}
}

// settle makes the existing data eligible for pruning. It adds the given number of commits to the journal, because a
// prune always keeps the newest ones. It then waits until the ledger has every event, and backdates the stored blobs,
// because recently used ones are kept too.
func (m *model) settle(batches int) {
	for range batches {
		m.changeRetention(func(*service.Retention) {})
	}
	await.Until(m.t, "the ledger has all events", func() bool {
		for _, r := range m.control.Outbox() {
			if r.Lag > 0 {
				return false
			}
		}
		return true
	})
	blobs, err := filepath.Glob(filepath.Join(m.dir, "store/blob/*/*"))
	m.must(err)
	for _, path := range blobs {
		m.must(os.Chtimes(path, time.Time{}, time.Now().Add(-2*oneDay)))
	}
}

// fuse is a context that is canceled once it has been checked a given number of times.
type fuse struct {
	context.Context
	cancel func()
	left   atomic.Int64
}

func (f *fuse) Err() error {
	if f.left.Add(-1) < 0 {
		f.cancel()
	}
	return f.Context.Err()
}

func (m *model) fuse(checks int) context.Context {
	f := new(fuse)
	f.Context, f.cancel = context.WithCancel(m.t.Context())
	f.left.Store(int64(checks))
	return f
}

// prune runs a prune at a simulated future time. Sometimes the prune is interrupted, is killed, or runs during a backup.
func (m *model) prune() {
	age, how := time.Duration(oneOf(m, -400, 5, 8, 20, 20, 400))*oneDay, oneOf(m, "", "", "interrupted", "killed", "beside a backup")
	m.settle(oneOf(m, 0, 55+m.rand.IntN(15)))
	m.expire(age)
	ctx, wait := m.t.Context(), func() {}
	switch how {
	case "interrupted":
		ctx = m.fuse(m.rand.IntN(64 << m.rand.IntN(4)))
	case "killed":
		m.killPrune(age)
		return
	case "beside a backup":
		wait = m.startBackups(ctx)
	}
	r, err := fabric.PruneAt(ctx, m.control, time.Now().Add(age), false)
	m.t.Logf("prune after %d days %s: %d jobs, %d events, %v", age/oneDay, how, r.Jobs, r.Events, err)
	wait()
	if how != "interrupted" {
		m.must(err)
	}
	m.check(m.control, m.jobs)
}

// pruneEverything checks that a prune leaves no data that should have been removed, even after an earlier prune was killed.
func (m *model) pruneEverything() {
	m.changeRetention(func(r *service.Retention) { *r = service.Retention{} })
	clear(m.pins)
	clear(m.rules)
	m.putRule(service.RetentionRule{Jobs: entropy.Duration(10 * oneDay)})
	m.settle(70)
	m.expire(20 * oneDay)
	m.killPrune(20 * oneDay)
	m.settle(0)
	_, err := fabric.PruneAt(m.t.Context(), m.control, time.Now().Add(20*oneDay), false)
	m.must(err)
	if m.check(m.control, m.jobs); len(m.jobs) > 0 {
		m.t.Errorf("expired, and not pruned: %v", slices.Sorted(maps.Keys(m.jobs)))
	}
}

// check compares a control plane with the model, and deletes from known those that were legitimately pruned.
func (m *model) check(c *fabric.Control, known modelJobs) {
	m.t.Helper()
	s, gone := c.Service(), make(map[entropy.JobID]bool)
	for id, want := range known {
		j, err := s.Job(jobs.WithOriginal(m.t.Context(), true), id)
		if gone[id] = entropy.ErrorCode(err) == entropy.CodeNotFound; gone[id] {
			if !want.expired && want.members == nil {
				m.t.Fatalf("%s was protected and is gone", id)
			}
			continue
		}
		m.must(err)
		if n := m.countEvents(s, id, want); j.State != want.state || n != want.events {
			m.t.Fatalf("%s is %s with %d events; it was %s with %d", id, j.State, n, want.state, want.events)
		}
		if err := m.checkFiles(s, id, want); err != nil {
			m.t.Fatalf("%s: %v", id, err)
		}
	}
	for id, j := range known {
		if j.array != "" && gone[id] != gone[j.array] {
			m.t.Fatalf("only one of %s and its array was pruned", id)
		}
	}
	maps.DeleteFunc(known, func(id entropy.JobID, _ modelJob) bool { return gone[id] })
}

func (m *model) checkFiles(s entropy.Service, id entropy.JobID, want modelJob) error {
	if want.ran && !want.outputExpired {
		if log, err := s.Log(m.t.Context(), entropy.LogQuery{JobID: id, Stream: "stdout"}); err != nil || string(log.Data) != string(id) {
			return errors.Join(err, fmt.Errorf("its output is %q", log.Data))
		}
	}
	if !want.ran || want.filesExpired || want.state != entropy.Succeeded {
		return nil
	}
	r, _, err := s.OpenArtifact(m.t.Context(), id, "result")
	if err != nil {
		return err
	}
	defer r.Close()
	if text, err := io.ReadAll(r); err != nil || string(text) != string(id) {
		return errors.Join(err, fmt.Errorf("its artifact is %q", text))
	}
	return nil
}

// countEvents reads the events of a job or an array in small pages.
func (m *model) countEvents(s entropy.Service, id entropy.JobID, j modelJob) (n int) {
	f := entropy.EventFilter{Entity: core.Entity(entropy.KindJob, string(id)), Limit: 3}
	if j.members != nil {
		f.Entity = core.Entity(jobs.KindArray, string(id))
	}
	for {
		page, err := s.Events(m.t.Context(), f)
		m.must(err)
		if n += len(page.Events); len(page.Events) < f.Limit {
			return n
		}
		f.After = page.Next
	}
}
