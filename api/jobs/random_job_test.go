package jobs_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// chooser is the source of a randomJob's choices: either the rapid library or a seeded generator.
type chooser interface {
	// pick returns a number in [0, n).
	pick(n int) int
}

type rapidChooser struct{ t *rapid.T }

func (c rapidChooser) pick(n int) int { return rapid.IntRange(0, n-1).Draw(c.t, "pick") }

type seededChooser struct{ *rand.Rand }

func (c seededChooser) pick(n int) int { return c.IntN(n) }

func oneOf[T any](c chooser, choices ...T) T { return choices[c.pick(len(choices))] }

// randomJob drives one job through random, mostly plausible commands, and checks the invariants after each.
type randomJob struct {
	chooser
	now     time.Time
	spec    jobs.JobSpec
	hash    string
	lineage *jobs.Lineage
	job     *jobs.Job
	log     [][]byte // its events, in their envelopes

	assignments []core.AssignmentID
	owner       map[core.AssignmentID]core.WorkerID
	answers     map[core.AssignmentID]jobs.Verdict // the first verdict for each assignment
	acks        int
	terminal    int
	patient     bool // mostly assign and release the job, so that it has many attempts
	seen        func(jobs.JobEvent)
}

func newRandomJob(c chooser) *randomJob {
	r := &randomJob{chooser: c, now: time.Date(2026, 3, 1, 12, 0, 0, 123_456_789, time.FixedZone("CET", 3600)),
		job: &jobs.Job{ID: "j1"}, owner: make(map[core.AssignmentID]core.WorkerID), answers: make(map[core.AssignmentID]jobs.Verdict)}
	r.spec = r.drawSpec()
	r.hash = must(r.spec.SpecHash())
	return r
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (r *randomJob) drawSpec() jobs.JobSpec {
	s := jobs.JobSpec{Command: []string{"work", "<&>"}, Labels: map[string]string{"b": "2", "a": "1"}, Payload: json.RawMessage(`{ "x" : "<b>" }`)}
	s.Retry = jobs.RetryPolicy{MaxAttempts: r.pick(4), MaxLosses: r.pick(4), NonRetryable: oneOf[[]int](r, nil, []int{2})}
	if r.pick(4) == 0 {
		s.Retry.NoRetry, s.Retry.MaxAttempts = true, 0
	} else {
		s.Preemptible = r.pick(2) == 0
	}
	if r.pick(4) == 0 {
		s.After = []jobs.Dependency{{Job: "up", On: oneOf(r, "", jobs.OnEnd)}}
	}
	if r.pick(3) > 0 {
		s.Checkpoint = &jobs.CheckpointPolicy{Keep: r.pick(4), MaxSize: oneOf[int64](r, 0, 50)}
	}
	if r.pick(2) == 0 {
		s.Resources = jobs.Resources{jobs.ResourceCPU: 1500, jobs.ResourceGPU: jobs.Unit / 2}
	}
	s.Disconnect.LateResult = oneOf(r, "", jobs.LateAccept, jobs.LateDiscard)
	s.Disconnect.ReassignAfter = core.Duration(oneOf(r, 0, 0, 7*time.Second))
	s.QueueTimeout = core.Duration(oneOf(r, 0, 0, 3*time.Second+1))
	after := func(d time.Duration) *time.Time { t := r.now.Add(d); return &t }
	switch r.pick(4) {
	case 0:
		s.NotBefore = after(1500*time.Microsecond + 1)
	case 1:
		s.NotBefore = after(-time.Second)
	case 2:
		s.NotBefore = after(15 * time.Second)
	}
	if r.pick(4) == 0 {
		s.NotAfter = after(20*time.Second + 7)
	}
	return s
}

// someAssignment returns a random assignment: usually the newest, sometimes an older or nonexistent one.
func (r *randomJob) someAssignment() (core.AssignmentID, core.WorkerID) {
	if len(r.assignments) == 0 || r.pick(20) == 0 {
		return oneOf[core.AssignmentID](r, "", "nobody"), "w1"
	}
	back := min(r.pick(3), r.pick(len(r.assignments)))
	id := r.assignments[len(r.assignments)-1-back]
	if r.pick(12) == 0 {
		return id, "thief"
	}
	return id, r.owner[id]
}

// awkward lists strings that are hard to encode in a record.
var awkward = []string{"", "it broke", "<&>\u2028", "\xff\xfe bad", strings.Repeat("ä", jobs.MaxMessage), "x" + strings.Repeat("€", jobs.MaxMessage)}

func (r *randomJob) command() jobs.JobCommand {
	if r.patient && r.pick(20) > 0 {
		return r.patientCommand()
	}
	id, w := r.someAssignment()
	message := oneOf(r, awkward...)
	if r.job.Blocked && r.pick(3) == 0 {
		return jobs.Settle{Open: r.pick(2)}
	}
	if a := r.job.LastAcked; (r.job.State == jobs.Retrying || r.job.State == jobs.Lost && !r.spec.Retry.NoRetry) && r.pick(2) == 0 {
		late := r.completion(a, r.owner[a], message)
		if r.pick(2) == 0 {
			late.Outcome, late.Reason, late.ExitCode = jobs.OutcomeFailed, jobs.ReasonTimeout, nil
		}
		return late
	}
	if r.job.State.Terminal() && r.pick(20) == 0 {
		if r.job.FilesDeletedAt != nil {
			return jobs.ShareFiles{Shared: !r.job.Shared, Principal: "admin:t"}
		}
		return jobs.DeleteFiles{Principal: "admin:t"}
	}
	if l := r.job.Lease; l != nil && r.job.ActorRecord().WakeAfter != nil && r.pick(2) == 0 {
		return jobs.Complete{WorkerID: l.WorkerID, AssignmentID: l.AssignmentID, Outcome: jobs.OutcomeFailed, Snooze: true}
	}
	if r.spec.Actor && (r.job.State == jobs.Running && r.pick(4) > 0 || r.pick(10) == 0) {
		return r.mail(id)
	}
	switch r.pick(21) {
	case 0:
		return jobs.Submit{Spec: r.spec, SpecHash: oneOf(r, r.hash, r.hash, "other"), Number: 7, Principal: "admin:t", Operation: oneOf(r, "", "op"), Blocked: len(r.spec.After) > 0,
			Lineage: r.lineage}
	case 14, 15, 16:
		return r.wish(id, message)
	case 20:
		return r.checkpoint(id, message)
	case 1, 2, 3:
		next := core.AssignmentID(fmt.Sprintf("a%d", len(r.assignments)+1))
		if r.pick(10) == 0 {
			next = id
		}
		var grant jobs.Grant
		if r.job.Grantable() && r.pick(2) == 0 {
			grant = jobs.Grant{Pool: 1, Slots: 1}
		}
		return jobs.Assign{Edits: len(r.job.Edits), AssignmentID: next, WorkerID: oneOf[core.WorkerID](r, "w1", "w2", "w3"),
			Incarnation: uint64(1 + r.pick(3)), ClaimSeq: uint64(r.pick(9)), TTL: 15 * time.Second, Resources: r.spec.Resources,
			GPUs: oneOf(r, nil, []jobs.GPUShare{{Index: 1, Amount: jobs.Unit / 2}}), Grant: grant}
	case 4, 5:
		return jobs.Ack{AssignmentID: id, WorkerID: w}
	case 6:
		return jobs.GiveBack{AssignmentID: id, WorkerID: w, Message: message, NobodyLeft: r.pick(10) == 0,
			Cause: oneOf(r, jobs.CauseNoAck, jobs.CauseRefused, jobs.CauseTransient)}
	case 7, 8:
		return jobs.EndLease{AssignmentID: id, Message: message, Uncounted: r.pick(4) == 0, Eligible: r.pick(4), NobodyLeft: r.pick(8) == 0,
			Before: oneOf[uint64](r, 0, 0, 2), Cause: oneOf(r, jobs.CauseLeaseExpired, jobs.CauseRebooted, jobs.CauseForgotten, jobs.CauseOutage),
			Silence: oneOf(r, 15*time.Second, 6*time.Second, 0), ReassignAfter: oneOf(r, 0, 0, 9*time.Second)}
	case 9, 10:
		return r.completion(id, w, message)
	case 11, 12:
		return jobs.Reattach{AssignmentID: id, WorkerID: w, Incarnation: 2, TTL: 15 * time.Second}
	case 13:
		if r.pick(3) > 0 {
			return jobs.Refund{AssignmentID: id, Outage: &jobs.Outage{Down: []core.WorkerID{"w8", "w9"}, Fleet: 4}}
		}
		return jobs.Cancel{Message: message, Operation: oneOf(r, "", "op")}
	}
	if at := r.job.WakeAt(); !at.IsZero() && r.pick(2) == 0 {
		r.now = at
	}
	return jobs.Wake{}
}

// patientCommand returns a command that cycles the job through attempts without finishing it.
func (r *randomJob) patientCommand() jobs.JobCommand {
	if l := r.job.Lease; l != nil {
		switch {
		case !l.Acked && r.pick(8) > 0:
			return jobs.GiveBack{AssignmentID: l.AssignmentID, WorkerID: l.WorkerID, Cause: jobs.CauseNoAck}
		case !l.Acked:
			return jobs.Ack{AssignmentID: l.AssignmentID, WorkerID: l.WorkerID}
		}
		return jobs.EndLease{AssignmentID: l.AssignmentID, Cause: jobs.CauseLeaseExpired, Eligible: 3}
	}
	switch r.job.State {
	case "":
		return jobs.Submit{Spec: r.spec, SpecHash: r.hash, Number: 7, Blocked: len(r.spec.After) > 0}
	case jobs.Scheduled:
		return jobs.Settle{}
	case jobs.Pending:
		if r.job.Held {
			return jobs.Unhold{}
		}
		if a := r.job.LastAcked; a != "" && r.pick(40) == 0 {
			return jobs.Reattach{AssignmentID: a, WorkerID: r.owner[a], Incarnation: 3, TTL: time.Second}
		}
		return jobs.Assign{Edits: len(r.job.Edits), AssignmentID: core.AssignmentID(fmt.Sprintf("a%d", len(r.assignments)+1)),
			WorkerID: oneOf[core.WorkerID](r, "w4", "w5", "w6"), TTL: time.Second}
	}
	if at := r.job.WakeAt(); at.After(r.now) {
		r.now = at
	}
	return jobs.Wake{}
}

func (r *randomJob) completion(id core.AssignmentID, w core.WorkerID, message string) jobs.Complete {
	c := jobs.Completion{JobID: "j1", AssignmentID: id, SpoolID: "s", CompletionSeq: uint64(r.pick(100)), Message: message,
		Outcome: oneOf(r, jobs.OutcomeSucceeded, jobs.OutcomeFailed, jobs.OutcomeFailed, jobs.OutcomeStopped, "", "odd"),
		Reason: oneOf(r, "", "odd", jobs.ReasonExit, jobs.ReasonWorkerError, jobs.ReasonTimeout, jobs.ReasonArtifact,
			jobs.ReasonCancel, jobs.ReasonPreempt, jobs.ReasonDeadline, jobs.ReasonContract)}
	if r.pick(2) == 0 {
		code := r.pick(3)
		c.ExitCode, c.Signal = &code, oneOf(r, "", "KILL", "\xff")
	}
	if r.pick(2) == 0 {
		c.Artifacts = []jobs.Artifact{{Name: "out/a<b", SHA256: strings.Repeat("0", 64), Size: 3}}
		c.Result = json.RawMessage(`{ "sum" : 1 , "s" : "<>" }`)
		c.Usage = &jobs.Usage{UserCPU: core.Duration(time.Second), MaxRSS: 1}
	}
	if r.spec.Actor && r.pick(2) == 0 {
		c.Outcome, c.Reason, c.Snooze, c.RetryAfter = jobs.OutcomeFailed, jobs.ReasonExit, true, core.Duration(time.Second)
	}
	return jobs.Complete{Completion: c, WorkerID: w, Eligible: r.pick(4), NobodyLeft: r.pick(8) == 0}
}

// fataler holds the methods that rapid.T and testing.T have in common.
type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

// step runs one command and checks the invariants.
func (r *randomJob) step(t fataler) {
	t.Helper()
	r.now = r.now.Add(time.Duration(oneOf(r, 0, 1, 999_999, 40_000_000, 1_500_000_000, 4_000_000_000)))
	cmd := r.command()
	before := r.snapshot()
	dueBefore, stateBefore := r.job.WakeAt(), r.job.State

	d, err := r.job.Decide(cmd, r.now)
	again, err2 := r.job.Decide(cmd, r.now)
	if !reflect.DeepEqual(d, again) || core.ErrorCode(err) != core.ErrorCode(err2) {
		t.Fatalf("%#v: decided as %+v and as %+v", cmd, d, again)
	}
	if err != nil && (len(d.Events) > 0 || core.ErrorCode(err) == "") {
		t.Fatalf("%#v: events %v with error %v", cmd, d.Events, err)
	}
	next, err3 := r.job.Next(d.Events)
	if err3 != nil {
		t.Fatalf("%#v in state %q was decided into what Apply refuses: %v", cmd, stateBefore, err3)
	}
	if r.snapshot() != before {
		t.Fatalf("%#v: deciding and applying to a clone changed the job\n%s\n%s", cmd, before, r.snapshot())
	}
	r.checkEvents(t, cmd, d)
	r.checkWake(t, cmd, d, dueBefore)
	r.checkAnswer(t, cmd, d, err)
	r.record(t, d.Events)
	r.job = next
	r.checkState(t, stateBefore)
}

func (r *randomJob) snapshot() string {
	return string(must(r.job.EncodeRecord())) + string(must(r.job.EncodeSpec()))
}

// checkEvents applies the events of d to a clone of the job and checks each one.
func (r *randomJob) checkEvents(t fataler, cmd jobs.JobCommand, d jobs.Decision) {
	t.Helper()
	j := r.job.Clone()
	for _, e := range d.Events {
		lastCheckpoint := (e.Type == jobs.JobCheckpointed || e.Type == jobs.JobCheckpointRefused) && j.State != jobs.Succeeded && e.Attrs.AssignmentID == j.LastAcked
		if j.State.Terminal() && !slices.Contains([]string{jobs.JobEvidence, jobs.JobFilesDeleted, jobs.JobShared, jobs.JobUnshared}, e.Type) && !lastCheckpoint {
			t.Fatalf("%#v: %s after the job has %s", cmd, e.Type, j.State)
		}
		attempt, live := j.Attempt, j.Lease
		if err := j.Apply(e); err != nil {
			t.Fatalf("%#v: %v", cmd, err)
		}
		switch e.Type {
		case jobs.JobAssigned:
			if j.Attempt != attempt+1 || live != nil {
				t.Fatalf("attempt %d after %d, with lease %v", j.Attempt, attempt, live)
			}
			r.assignments = append(r.assignments, e.Attrs.AssignmentID)
			r.owner[e.Attrs.AssignmentID] = e.Attrs.WorkerID
		case jobs.JobStarted:
			if r.acks++; r.acks > 1 && j.Spec.Retry.NoRetry {
				t.Fatalf("a no-retry job was ACKed %d times", r.acks)
			}
		case jobs.JobSucceeded, jobs.JobFailed, jobs.JobCanceled:
			if r.terminal++; r.terminal > 1 {
				t.Fatalf("%d terminal events", r.terminal)
			}
			if e.Type == jobs.JobFailed && e.Attrs.Reason == "" {
				t.Fatalf("%#v: failed without a reason", cmd)
			}
		default:
			if e.Attrs.Cause == jobs.CauseReturned {
				attempt--
			}
			if j.Attempt != attempt {
				t.Fatalf("%s changed the attempt from %d to %d", e.Type, attempt, j.Attempt)
			}
		}
		if len(e.Attrs.Message) > jobs.MaxMessage || !utf8.ValidString(e.Attrs.Message) {
			t.Fatalf("message of %d bytes: %q", len(e.Attrs.Message), e.Attrs.Message)
		}
		if r.seen != nil {
			r.seen(e)
		}
	}
}

// checkWake checks that the decision of a Wake command is consistent with the time that WakeAt returned.
func (r *randomJob) checkWake(t fataler, cmd jobs.JobCommand, d jobs.Decision, at time.Time) {
	t.Helper()
	if _, ok := cmd.(jobs.Wake); !ok {
		return
	}
	due := !at.IsZero() && !at.After(r.now.Truncate(time.Millisecond))
	if acts := len(d.Events) > 0 || d.Stop != ""; acts != due {
		t.Fatalf("in state %s WakeAt is %s and it is %s, Wake gives %v and stop %q", r.job.State, at, r.now.UTC(), d.Events, d.Stop)
	}
	if !at.Equal(at.Truncate(time.Millisecond)) {
		t.Fatalf("WakeAt is %s, which no decision can see", at)
	}
}

// checkAnswer checks that every repeat of a completion gets the first answer.
func (r *randomJob) checkAnswer(t fataler, cmd jobs.JobCommand, d jobs.Decision, err error) {
	t.Helper()
	c, ok := cmd.(jobs.Complete)
	if !ok || err != nil {
		return
	}
	if d.Verdict == "" {
		t.Fatalf("%#v has no answer", c)
	}
	known := false
	for _, a := range r.job.Attempts {
		known = known || a.AssignmentID == c.AssignmentID
	}
	first, answered := r.answers[c.AssignmentID]
	switch {
	case !known && d.Verdict != jobs.VerdictNotFound && d.Verdict != jobs.VerdictSuperseded:
		t.Fatalf("an unknown assignment is %s", d.Verdict)
	case known && answered && (d.Verdict != first || !d.Repeat || len(d.Events) > 0):
		t.Fatalf("%s was first %s, then %s (%v)", c.AssignmentID, first, d.Verdict, d.Events)
	case known && !answered:
		if mayErr := r.job.MayAccept(c.AssignmentID, c.WorkerID); (mayErr == nil) != (d.Verdict == jobs.VerdictAccepted || r.job.State.Terminal() && d.Events[0].Attrs.Late) {
			t.Fatalf("MayAccept says %v, the completion is %s", mayErr, d.Verdict)
		}
		r.answers[c.AssignmentID] = d.Verdict
	}
}

// record writes events as the journal would.
func (r *randomJob) record(t fataler, events []jobs.JobEvent) {
	t.Helper()
	for i := range events {
		env, err := events[i].Envelope()
		if err != nil {
			t.Fatalf("envelope of %s: %v", events[i].Type, err)
		}
		r.log = append(r.log, must(json.Marshal(env)))
	}
}

// checkState checks the invariants that hold in every job state.
func (r *randomJob) checkState(t fataler, before jobs.State) {
	t.Helper()
	j := r.job
	if before.Terminal() && j.State != before {
		t.Fatalf("%s became %s", before, j.State)
	}
	leased := j.State == jobs.Assigned || j.State == jobs.Running
	if leased != (j.Lease != nil) || leased && j.Lease.Acked != (j.State == jobs.Running) {
		t.Fatalf("state %s with lease %+v", j.State, j.Lease)
	}
	if j.Blocked && j.State != jobs.Scheduled && !j.State.Terminal() || j.PreemptRequested && j.State != jobs.Running {
		t.Fatalf("state %s, blocked %t, preempt requested %t", j.State, j.Blocked, j.PreemptRequested)
	}
	if waits := j.State == jobs.Retrying || j.State == jobs.Lost && !j.Spec.Retry.NoRetry; waits != (j.RetryAt != nil) {
		t.Fatalf("state %s with RetryAt %v", j.State, j.RetryAt)
	}
	if j.State.Terminal() != (j.FinishedAt != nil) {
		t.Fatalf("state %s finished at %v", j.State, j.FinishedAt)
	}
	failures, losses, open := 0, 0, 0
	for _, a := range j.Attempts {
		switch a.Counted {
		case jobs.CountFailure:
			failures++
		case jobs.CountLoss:
			losses++
		}
		if a.End == "" {
			open++
		}
	}
	if open > 1 || leased != (open == 1) {
		t.Fatalf("state %s with %d open attempts", j.State, open)
	}
	if j.Failures < failures || j.Losses < losses || j.Attempt == len(j.Attempts) && (j.Failures != failures || j.Losses != losses) {
		t.Fatalf("%d failures and %d losses, the attempts say %d and %d", j.Failures, j.Losses, failures, losses)
	}
	maxFailures, maxLosses := budgets(&j.Spec.Retry)
	if j.Failures > maxFailures || j.Losses > maxLosses+1 || j.State != "" && !j.State.Terminal() && j.Failures == maxFailures {
		t.Fatalf("state %s with %d failures of %d and %d losses of %d", j.State, j.Failures, maxFailures, j.Losses, maxLosses)
	}
	if len(j.Attempts) > jobs.MaxAttemptsKept {
		t.Fatalf("%d attempts kept", len(j.Attempts))
	}
	r.checkCheckpoints(t)
}

// checkCheckpoints checks that the job keeps no more checkpoints than its policy allows, and that they are sorted
// oldest first. The next attempt relies on that order to try the newest first.
func (r *randomJob) checkCheckpoints(t fataler) {
	t.Helper()
	kept := r.job.Checkpoints
	if len(kept) > r.job.Spec.Checkpoint.KeepOrDefault() || len(kept) > 0 && r.job.State == jobs.Succeeded {
		t.Fatalf("state %s with %d checkpoints", r.job.State, len(kept))
	}
	for i := 1; i < len(kept); i++ {
		a, b := kept[i-1], kept[i]
		if a.Attempt > b.Attempt || a.Attempt == b.Attempt && a.Seq >= b.Seq {
			t.Fatalf("checkpoint %d of attempt %d follows %d of attempt %d", b.Seq, b.Attempt, a.Seq, a.Attempt)
		}
	}
}

func budgets(p *jobs.RetryPolicy) (failures, losses int) {
	failures, losses = p.MaxAttempts, p.MaxLosses
	if failures == 0 {
		failures = jobs.DefaultMaxAttempts
	}
	if losses == 0 {
		losses = jobs.DefaultMaxLosses
	}
	if p.NoRetry {
		failures = 1
	}
	return failures, losses
}

// reload replaces the job with one decoded from its stored record, as a restart would.
func (r *randomJob) reload(t fataler) {
	t.Helper()
	if r.job.State == "" {
		return
	}
	back, err := jobs.DecodeJob(must(r.job.EncodeRecord()), must(r.job.EncodeSpec()))
	if err != nil {
		t.Fatalf("decode: %v", err)
	}
	want := r.snapshot()
	r.job = back
	if got := r.snapshot(); got != want {
		t.Fatalf("the record\n%s\nreads back as\n%s", want, got)
	}
}

// replay rebuilds the job from its event log and compares it with the live job.
func (r *randomJob) replay(t fataler) {
	t.Helper()
	j := &jobs.Job{ID: "j1"}
	for _, b := range r.log {
		var env core.Event
		if err := json.Unmarshal(b, &env); err != nil {
			t.Fatalf("%s: %v", b, err)
		}
		e, err := jobs.DecodeJobEvent(env)
		if err != nil {
			t.Fatalf("%s: %v", b, err)
		}
		if err := j.Apply(e); err != nil {
			t.Fatalf("replay: %v", err)
		}
	}
	if got, want := must(j.EncodeRecord()), must(r.job.EncodeRecord()); !bytes.Equal(got, want) {
		t.Fatalf("live:   %s\nreplay: %s", want, got)
	}
	if got, want := must(j.EncodeSpec()), must(r.job.EncodeSpec()); !bytes.Equal(got, want) {
		t.Fatalf("live:   %s\nreplay: %s", want, got)
	}
	if got := must(j.Specs()[0].SpecHash()); j.State != "" && got != r.hash {
		t.Fatalf("the spec's hash changed from %s to %s", r.hash, got)
	}
}
