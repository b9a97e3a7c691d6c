package fabric_test

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// admissionRoles lists the callers under test. Each one tries to create a job in the tenant of the user "owner".
var admissionRoles = []auth.TokenSpec{
	{Name: "owner", Level: core.RoleUser, Tenant: "blue"}, {Name: "colleague", Level: core.RoleUser, Tenant: "blue"},
	{Name: "stranger", Level: core.RoleUser, Tenant: "red"}, {Name: "viewer", Level: core.RoleViewer, Tenant: "blue"},
	{Name: "operator", Level: core.RoleOperator}, {Name: "admin", Level: core.RoleAdmin},
}

// admissionWay is a way to create a job through the API. The clone and sbatch commands need no entry in admissionWays,
// because they submit an ordinary job or array.
type admissionWay struct {
	name, route string
	// traits is a space-separated list of words that describe the call:
	//   - new: the caller sends the job's spec.
	//   - code: the caller chooses the code that the job runs.
	//   - dry: the call is a dry run, and creates no job.
	//   - action: the call requests an action, which creates the job.
	//   - child: a running actor job makes the call with its own token.
	//   - firing: the call fires an existing schedule.
	//   - definition: the call creates or updates a schedule.
	traits string
	// from names what the test must create before the call. "job", "array", "waiting" (a held job) and "schedule" are
	// created by the user "owner". "actor" is a running actor job of the caller. "" means nothing.
	from string
	call func(c *admissionCase) (entropy.JobID, error)
}

func (w *admissionWay) is(trait string) bool { return strings.Contains(w.traits, trait) }

var newSetup = &entropy.RetryChanges{Setup: &entropy.Setup{Command: "env"}}

var admissionWays = []admissionWay{
	{"submit", "POST /v1/jobs", "new code", "", bySubmit((*entropy.Client).Submit, nil)},
	{"array", "POST /v1/jobs", "new code", "", bySubmit((*entropy.Client).Submit, &entropy.ArraySpec{Last: 1})},
	{"dry submit", "POST /v1/jobs", "new code dry", "", bySubmit((*entropy.Client).CheckSubmit, nil)},
	{"child", "POST /v1/jobs", "new code child", "actor", bySubmit((*entropy.Client).Submit, nil)},
	{"retry", "POST /v1/jobs/{id}/retry", "", "job", func(c *admissionCase) (entropy.JobID, error) {
		j, err := c.client.Retry(c.ctx, c.id, entropy.Operation{})
		return cmp.Or(j, new(entropy.Job)).ID, err
	}},
	{"retry array", "POST /v1/bulk", "", "array", byBulk(entropy.BulkRequest{})},
	{"retry dependents", "POST /v1/bulk", "", "job", byBulk(entropy.BulkRequest{Dependents: true})},
	{"retry timeout", "POST /v1/bulk", "", "job", byBulk(entropy.BulkRequest{Changes: &entropy.RetryChanges{RunTimeout: entropy.Duration(time.Hour)}})},
	{"retry setup", "POST /v1/bulk", "code", "job", byBulk(entropy.BulkRequest{Changes: newSetup})},
	{"retry array env", "POST /v1/bulk", "code", "array", byBulk(entropy.BulkRequest{Changes: &entropy.RetryChanges{Env: map[string]string{"BASH_ENV": "x"}}})},
	{"dry retry setup", "POST /v1/bulk", "code dry", "job", byBulk(entropy.BulkRequest{Changes: newSetup, DryRun: true})},
	{"schedule create", "POST /v1/schedules", "new code definition", "", bySchedule((*entropy.Client).CreateSchedule)},
	{"schedule update", "POST /v1/schedules/{name}/update", "new code definition", "schedule", bySchedule((*entropy.Client).UpdateSchedule)},
	{"schedule fire", "POST /v1/schedules/{name}/fire", "firing", "schedule", func(c *admissionCase) (entropy.JobID, error) {
		r, err := c.client.FireSchedule(c.ctx, string(c.id), entropy.Operation{})
		return r.ID, err
	}},
	{"submit_job", "POST /v1/actions", "new code action", "", byAction("submit_job", false)},
	{"dry submit_job", "POST /v1/actions", "new code action dry", "", byAction("submit_job", true)},
	{"retry_step", "POST /v1/actions", "action", "job", byAction("retry_step", false)},
	{"dry retry_step", "POST /v1/actions", "action dry", "job", byAction("retry_step", true)},
	{"restart_job", "POST /v1/actions", "action", "waiting", byAction("restart_job", false)},
}

// admissionGuard describes one check that can refuse a new job, with a spec that triggers the check.
type admissionGuard struct {
	name, fields string
	spec         entropy.JobSpec
	newOnly      bool                  // test only calls that send a new spec, because the owner could not have submitted this one
	arm          func(l *admissionLab) // makes the check refuse the spec; runs after the owner's jobs were created
	message      string
	refuses      func(w *admissionWay, role string) bool
}

func everybody(*admissionWay, string) bool { return true }
func confined(w *admissionWay, role string) bool {
	return role == "owner" || role == "colleague" || w.is("child")
}
func unlessDefined(w *admissionWay, _ string) bool { return !w.is("definition") }

var admissionGuards = []admissionGuard{
	{name: "tenant", fields: "Tenant", refuses: func(*admissionWay, string) bool { return false }},
	{name: "secret", fields: "Secrets", spec: entropy.JobSpec{Secrets: map[string]string{"KEY": "key"}}, message: "secret",
		refuses: func(w *admissionWay, role string) bool { // a child is refused, because its parent does not use the secret
			return w.is("code") && (role == "operator" || w.is("action") || w.is("child"))
		}},
	{name: "removed secret", spec: entropy.JobSpec{Secrets: map[string]string{"KEY": "key"}}, message: "secret",
		arm:     func(l *admissionLab) { l.ok(l.as["owner"].RemoveSecret(l.t.Context(), "key", "")) },
		refuses: func(w *admissionWay, _ string) bool { return !w.is("firing") }},
	{name: "variables", fields: "Env Setup", spec: entropy.JobSpec{Env: map[string]string{"KEY": "value"}}, message: "hidden",
		refuses: func(w *admissionWay, role string) bool { return w.is("code") && role != "owner" && role != "admin" }},
	{name: "file", fields: "Inputs InputTrees Project", spec: entropy.JobSpec{Inputs: []entropy.Input{{Path: "in"}}}, newOnly: true,
		message: "has not been uploaded", refuses: func(w *admissionWay, role string) bool { return confined(w, role) && !w.is("dry") }},
	{name: "dependency", fields: "After", spec: entropy.JobSpec{After: []entropy.Dependency{{Job: "reds"}}}, newOnly: true, message: "job reds", refuses: confined},
	{name: "retry of", fields: "RetryOf", spec: entropy.JobSpec{RetryOf: "reds"}, newOnly: true,
		refuses: func(w *admissionWay, role string) bool { return confined(w, role) || w.is("definition") }},
	{name: "member", fields: "Array", spec: entropy.JobSpec{Array: &entropy.ArrayMember{Of: "reds"}}, newOnly: true, message: "array", refuses: everybody},
	{name: "named", fields: "Named", spec: entropy.JobSpec{Actor: true, Named: &jobs.ActorName{Kind: "k", Name: "n"}}, newOnly: true, message: "named actor", refuses: everybody},
	{name: "notification", fields: "Notify", spec: entropy.JobSpec{Notify: "nobody"}, newOnly: true, message: "notif", refuses: everybody},
	{name: "grace", fields: "Grace Disconnect", newOnly: true, message: "third of the lease", refuses: everybody,
		spec: entropy.JobSpec{Grace: entropy.Duration(5 * time.Minute), Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}}},
	{name: "priority", fields: "Priority", spec: entropy.JobSpec{Priority: 5}, arm: limit(service.TenantPolicy{MaxPriority: new(1)}), message: "priority", refuses: everybody},
	{name: "queued", arm: limit(service.TenantPolicy{MaxQueued: 1}), message: "queued jobs", refuses: unlessDefined},
	{name: "disk", fields: "Command Payload", spec: entropy.JobSpec{Command: []string{"echo", strings.Repeat("x", 9000)}},
		arm: limit(service.TenantPolicy{MaxDisk: entropy.Unit}), message: "quota", refuses: unlessDefined},
	{name: "replaced owner", spec: entropy.JobSpec{Env: map[string]string{"KEY": "value"}},
		arm: func(l *admissionLab) {
			l.ok(l.root().RevokeToken(l.t.Context(), l.tokens["owner"].ID))
			l.addUser(admissionRoles[0])
		},
		refuses: func(w *admissionWay, role string) bool { return w.is("firing") || w.is("code") && role != "admin" }},
}

// proves S-1, S-5: every way to create a job applies every check in admissionGuards, whatever the caller's role. A job
// that passes gets the right owner.
func TestAdmission(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	testenv.SkipUnderRace(t)
	for _, guard := range admissionGuards {
		t.Run(guard.name, func(t *testing.T) {
			l, spec := newAdmissionLab(t), guard.spec
			if spec.Tenant = "blue"; spec.Command == nil {
				spec.Command = []string{"true"}
			}
			var cases []*admissionCase
			for _, way := range admissionWays {
				for _, role := range admissionRoles {
					if way.is("new") || !guard.newOnly {
						cases = append(cases, l.prepare(&way, role.Name, spec, len(cases)))
					}
				}
			}
			if !guard.newOnly {
				l.add("owner", entropy.Submission{ID: "original", Spec: spec, Hold: true})
			}
			if guard.arm != nil {
				guard.arm(l)
			}
			for _, c := range cases {
				l.judge(c, &guard)
			}
		})
	}
}

func (l *admissionLab) judge(c *admissionCase, guard *admissionGuard) {
	w, s := c.way, l.control.Service()
	if seen, err := l.as[c.role].Job(c.ctx, "original"); err == nil { // copy the spec as this caller sees it, like the clone command
		c.spec = seen.Spec
	}
	c.client = cmp.Or(c.client, l.as[c.role])
	newest := func() entropy.JobID {
		page, err := s.Jobs(c.ctx, entropy.JobFilter{Limit: 1})
		l.must(err)
		return page.Jobs[0].ID
	}
	before := newest()
	id, err := w.call(c)
	barred := c.role == "stranger" || c.role == "viewer" || w.is("action") && confined(w, c.role)
	refused := barred || guard.refuses(w, c.role)
	if refused != (err != nil) || refused && !barred && !strings.Contains(err.Error(), guard.message) {
		l.t.Errorf("%s by the %s: %v; want refused=%t with %q", w.name, c.role, err, refused, guard.message)
		return
	}
	if old, _ := s.Job(c.ctx, c.id); refused && w.from == "waiting" && old.State.Terminal() {
		l.t.Errorf("%s by the %s canceled a job that it could not run again", w.name, c.role)
	}
	if refused || w.is("dry") || w.is("definition") {
		if newest() != before {
			l.t.Errorf("%s by the %s made a job", w.name, c.role)
		}
		return
	}
	owner := "person:owner"
	if w.is("code") {
		owner = "person:" + c.role
	} else if guard.name == "replaced owner" {
		owner = "tenant:blue"
	}
	if j, err := s.Job(c.ctx, id); err != nil || j.Principal != owner || j.TenantName() != "blue" {
		l.t.Errorf("%s by the %s: want a job of %s in tenant blue, got %+v, %v", w.name, c.role, owner, j, err)
	}
}

// proves S-5: a job that falsely claims to be the retry of an array member cannot inject its code into the array.
func TestClaimedRetry(t *testing.T) {
	t.Parallel()
	l, ctx := newAdmissionLab(t), t.Context()
	l.add("owner", entropy.Submission{ID: "sweep", Array: &entropy.ArraySpec{}, Spec: entropy.JobSpec{Command: []string{"true"}}})
	l.add("colleague", entropy.Submission{ID: "claim", Spec: entropy.JobSpec{Command: []string{"env"}, RetryOf: "sweep.0", Labels: map[string]string{jobs.LabelRetryOf: "sweep"}}})
	l.ok(l.root().Bulk(ctx, entropy.BulkRequest{Verb: entropy.VerbCancel, IDs: []entropy.JobID{"sweep", "claim"}}))
	again, err := l.as["owner"].Retry(ctx, "sweep", entropy.Operation{})
	l.must(err)
	if j, err := l.root().Job(ctx, entropy.MemberID(again.ID, 0)); err != nil || j.Spec.Command[0] != "true" {
		t.Errorf("%+v, %v", j, err)
	}
}

// A dry run checks the total of all its jobs against the quotas. The restart_job action relies on this, to avoid
// canceling an array that it could not resubmit.
func TestDryRunsAddUp(t *testing.T) {
	t.Parallel()
	l, ctx := newAdmissionLab(t), t.Context()
	l.add("owner", entropy.Submission{ID: "sweep", Array: &entropy.ArraySpec{Last: 2}, Spec: entropy.JobSpec{Command: []string{"true"}}})
	l.ok(l.root().Cancel(ctx, "sweep.0", entropy.Operation{}))
	limit(service.TenantPolicy{MaxQueued: 2})(l)
	_, refused := byAction("restart_job", false)(&admissionCase{ctx: ctx, client: l.root(), id: "sweep"})
	if j, err := l.root().Job(ctx, "sweep"); err != nil || refused == nil || j.State.Terminal() {
		t.Errorf("restart_job: %v, and the array is %+v, %v", refused, j, err)
	}
	limit(service.TenantPolicy{MaxDisk: 50_000 * entropy.Unit})(l)
	large := []entropy.Submission{{Spec: entropy.JobSpec{Command: []string{strings.Repeat("x", 30_000)}}}}
	l.ok(l.as["owner"].CheckSubmit(ctx, large))
	if _, err := l.as["owner"].CheckSubmit(ctx, slices.Repeat(large, 3)); err == nil {
		t.Error("three large jobs fit where only one does")
	}
}

// otherFields lists the JobSpec fields that need no entry in admissionGuards. Each key gives the reason why.
var otherFields = map[string]string{
	"the worker's allowlist and the job's account decide": "Handler Image Cwd Batch Here Pool Artifacts",
	"the scheduler applies the tenant's limits":           "Queue Require Resources GPU GPUMemory AnyOf Nodes ConcurrencyKey",
	"Admit removes those of retries":                      "Labels",
	"it is charged when it is stored":                     "Checkpoint ArtifactsOn",
	"the routes confine the job's token and its tunnel":   "Actor Persistent Console",
	"it affects only the job and its tenant":              "Name Git Preemptible Retry RunTimeout AckTimeout QueueTimeout NotBefore NotAfter RestartStuck NotifyOn",
}

// otherRoutes lists the routes below /v1/ that change state but need no entry in admissionWays. Each key gives the
// reason why.
var otherRoutes = map[string]string{
	"Gate.MayPrioritize decides":           "jobs/{id}/prioritize",
	"BeginActor or BeginChildren admits":   "actors/messages jobs/{id}/turns jobs/{id}/loans",
	"Gate.MayExec decides":                 "jobs/{id}/exec",
	"see TestEditAdmission":                "jobs/{id}/edit",
	"Submit admits its fixed test job":     "worker/check",
	"see TestKindRights":                   "kinds/{name}",
	"MayTakeOver decides":                  "schedules/{name}/{mode}",
	"it makes jobs only through an action": "actions/{id}/{verb} approvals/slack approvals/{target}/{id}/{verb} dlq/{id}/replay dlq/{id}/force-replay entropy/suggestions/{id}/accept ingest ingest/dead/{id}/replay",
	"it keeps the job's spec and owner, and the route's scope confines it": `jobs/{id}/cancel jobs/{id}/hold jobs/{id}/release jobs/{id}/requeue jobs/{id}/signal
		jobs/{id}/messages/{number}/skip jobs/{id}/pin jobs/{id}/share
		jobs/{id}/files jobs/{id}/messages jobs/{id}/messages/done jobs/{id}/messages/{number}/reply jobs/{id}/state jobs/{id}/ends`,
	"a worker reports on its assignments": `worker/join worker/register worker/claim worker/ack worker/secrets worker/refuse worker/heartbeat worker/directives
		worker/tunnels worker/complete worker/results worker/leave worker/artifacts/{assignment} worker/artifacts/{assignment}/{sha256}
		worker/logs/{assignment}/{stream} worker/checkpoint/offer worker/checkpoint/commit worker/checkpoints/{assignment}/{sha256}`,
	"it makes no job": `attention/dismiss authority/rotate blobs/missing blobs/{sha256} uploads/{sha256} certificates directories/probe disk/uploads dlq/{id}/drop
		entropy/mutes entropy/mutes/{id} entropy/rules/{name}/reset entropy/series/{entity}/{step}/adopt entropy/suggestions/{id}/dismiss fence ingest/dead/{id}
		imports imports/{id} imports/{id}/finish
		logins members/rotate-key pairing pairing/{id}/reveal pairings/confirm policy prune resolve secrets/{name} session standby standby/join standby/report tokens
		tokens/{id}/change tokens/{id}/revoke tokens/{id}/rotate wait workers/{name}/remove workers/{name}/revoke workers/{name}/{mode}`,
}

// proves S-1: every route, and every field of a spec or a retry, is either covered by the admission tests or explicitly exempt.
func TestAdmissionIsDecided(t *testing.T) {
	var fields, routes []string
	for _, names := range otherFields {
		fields = append(fields, strings.Fields(names)...)
	}
	for _, g := range admissionGuards {
		fields = append(fields, strings.Fields(g.fields)...)
	}
	for f := range reflect.TypeFor[entropy.JobSpec]().Fields() {
		if !slices.Contains(fields, f.Name) {
			t.Errorf("JobSpec.%s: add a guard to admissionGuards, or a reason to otherFields", f.Name)
		}
	}
	for f := range reflect.TypeFor[entropy.RetryChanges]().Fields() {
		if !slices.Contains(strings.Fields("Env Project Setup Resources GPU GPUMemory RunTimeout Edit"), f.Name) {
			t.Errorf("RetryChanges.%s: decide in admission.changesCode whether it runs the caller's code, and list it here", f.Name)
		}
	}
	for _, paths := range otherRoutes {
		routes = append(routes, strings.Fields(paths)...)
	}
	for _, route := range documentedRoutes(t) {
		method, path, _ := strings.Cut(route, " /v1/")
		if method != "GET" && method != "HEAD" && !slices.Contains(routes, path) && !slices.ContainsFunc(admissionWays, func(w admissionWay) bool { return w.route == route }) {
			t.Errorf("%s: add a way to admissionWays, or a reason to otherRoutes", route)
		}
	}
}

// admissionLab is a control plane with users.
type admissionLab struct {
	*model
	as     map[string]*entropy.Client
	tokens map[string]auth.CreatedToken
}

func openAdmissionLab(t *testing.T, seed uint64, configure func(*fabric.ControlConfig)) *admissionLab {
	return &admissionLab{newModel(t, seed, t.TempDir(), t.TempDir(), configure), map[string]*entropy.Client{}, map[string]auth.CreatedToken{}}
}

func newAdmissionLab(t *testing.T) *admissionLab {
	l := openAdmissionLab(t, 1, func(c *fabric.ControlConfig) { c.Bus.Off = false })
	for _, role := range admissionRoles {
		l.addUser(role)
	}
	l.ok(l.as["owner"].SetSecret(t.Context(), "key", auth.SecretValue{Value: []byte("value")}))
	l.add("stranger", entropy.Submission{ID: "reds", Hold: true, Spec: entropy.JobSpec{Command: []string{"true"}}})
	return l
}

func (l *admissionLab) ok(_ any, err error) {
	l.t.Helper()
	l.must(err)
}

func (l *admissionLab) dial(token string) *entropy.Client {
	c, err := entropy.NewClient(entropy.ClientConfig{Server: l.control.URL(), Token: token, RequestTimeout: 10 * time.Minute})
	l.must(err)
	stop := l.stop
	l.stop = func() { c.CloseIdle(); stop() }
	return c
}

func (l *admissionLab) root() *entropy.Client {
	return l.dial(secret(l.t, l.control, fabric.AdminTokenFile))
}

func (l *admissionLab) addUser(spec auth.TokenSpec) {
	spec.Role = core.RolePerson
	made, err := l.root().CreateToken(l.t.Context(), spec)
	l.must(err)
	l.tokens[spec.Name], l.as[spec.Name] = made, l.dial(made.Token)
}

func (l *admissionLab) add(user string, sub entropy.Submission) {
	l.t.Helper()
	l.ok(onlyResult(l.as[user].Submit(l.t.Context(), []entropy.Submission{sub})))
}

func onlyResult(results []entropy.SubmitResult, err error) (entropy.JobID, error) {
	if err != nil {
		return "", err
	}
	return results[0].ID, results[0].Err()
}

func limit(to service.TenantPolicy) func(*admissionLab) {
	return func(l *admissionLab) {
		p, err := l.control.Service().Policy(l.t.Context())
		l.must(err)
		p.Tenants = map[string]service.TenantPolicy{"blue": to}
		l.ok(l.control.Service().SetPolicy(l.t.Context(), p, entropy.Operation{}))
	}
}

// admissionCase is a test case in which one role tries one way to create a job.
type admissionCase struct {
	ctx    context.Context
	way    *admissionWay
	role   string
	client *entropy.Client
	id     entropy.JobID // ID of the job, array or schedule that is created before the call; see admissionWay.from
	spec   entropy.JobSpec
}

func (l *admissionLab) prepare(w *admissionWay, role string, spec entropy.JobSpec, n int) *admissionCase {
	c := &admissionCase{ctx: l.t.Context(), way: w, role: role, id: entropy.JobID(fmt.Sprint("case", n)), spec: spec}
	if spec.Inputs != nil { // use a new file for each case, because an operator's submission gives the tenant access to it
		c.spec.Inputs = []entropy.Input{{Path: "in", SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(c.id))), Size: int64(len(c.id))}}
		l.must(l.as["stranger"].PutBlob(c.ctx, c.spec.Inputs[0].SHA256, int64(len(c.id)), strings.NewReader(string(c.id))))
	}
	if w.is("new") {
		spec = entropy.JobSpec{Command: []string{"false"}, Tenant: "blue"}
	}
	switch sub := (entropy.Submission{ID: c.id, Spec: spec, Hold: true}); w.from {
	case "job", "array", "waiting":
		if w.from == "array" {
			sub.Array = &entropy.ArraySpec{Last: 1}
		}
		if l.add("owner", sub); w.from != "waiting" {
			l.ok(l.as["owner"].Cancel(c.ctx, c.id, entropy.Operation{}))
		}
	case "schedule":
		l.ok(l.as["owner"].CreateSchedule(c.ctx, entropy.ScheduleSpec{Name: string(c.id), Cron: "0 0 29 2 *", Job: spec}, entropy.Operation{}))
	case "actor":
		if role == "stranger" {
			spec.Tenant = "red"
		}
		if spec.Actor, spec.Priority = true, 10; role != "viewer" {
			l.add(role, entropy.Submission{ID: c.id, Spec: spec})
			token, err := fabric.JobToken(l.control, l.startJob())
			l.must(err)
			c.client = l.dial(token)
		}
	}
	return c
}

// startJob starts the only queued job.
func (l *admissionLab) startJob() entropy.Held {
	var held entropy.Held
	await.Until(l.t, "the assignment", func() bool {
		l.claims++
		r, err := l.worker.Claim(l.t.Context(), jobs.ClaimRequest{Incarnation: l.incarnation, ClaimSeq: l.claims, Want: 1})
		l.must(err)
		for _, a := range r.Assignments {
			held = entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID}
		}
		return held.JobID != ""
	})
	l.ok(l.worker.Ack(l.t.Context(), jobs.AckRequest{Incarnation: l.incarnation, Items: []entropy.Held{held}}))
	return held
}

type admissionCall = func(*admissionCase) (entropy.JobID, error)

func bySubmit(submit func(*entropy.Client, context.Context, []entropy.Submission) ([]entropy.SubmitResult, error), array *entropy.ArraySpec) admissionCall {
	return func(c *admissionCase) (entropy.JobID, error) {
		return onlyResult(submit(c.client, c.ctx, []entropy.Submission{{Spec: c.spec, Array: array}}))
	}
}

func byBulk(r entropy.BulkRequest) admissionCall {
	return func(c *admissionCase) (entropy.JobID, error) {
		r := r
		r.Verb, r.IDs = entropy.VerbRetry, []entropy.JobID{c.id}
		reply, err := c.client.Bulk(c.ctx, r)
		if err != nil || len(reply.Items) == 0 {
			return "", err
		}
		return reply.Items[0].New, reply.Items[0].Err()
	}
}

func bySchedule(define func(*entropy.Client, context.Context, entropy.ScheduleSpec, entropy.Operation) (entropy.ScheduleInfo, error)) admissionCall {
	return func(c *admissionCase) (entropy.JobID, error) {
		_, err := define(c.client, c.ctx, entropy.ScheduleSpec{Name: string(c.id), Cron: "0 0 29 2 *", Job: c.spec}, entropy.Operation{})
		return "", err
	}
}

func byAction(command string, dryRun bool) admissionCall {
	return func(c *admissionCase) (entropy.JobID, error) {
		args := map[string]any{"job_id": c.id}
		if command == "submit_job" {
			args = map[string]any{"spec": c.spec}
		}
		envelope, _ := json.Marshal(map[string]any{"id": c.id, "event_type": actions.ActionRequestedType, "attrs": map[string]any{"command": command, "args": args, "dry_run": dryRun}})
		r, err := c.client.RequestAction(c.ctx, entropy.ActionRequest{Envelope: envelope})
		for err == nil && !r.Action.State.Terminal() {
			r.Action, err = c.client.WaitAction(c.ctx, r.Action.ID, service.MaxWait)
		}
		if err != nil || r.Action.State != entropy.ActionSucceeded {
			return "", cmp.Or(err, errors.New(r.Action.Message))
		}
		var result struct {
			Job entropy.JobID `json:"job_id"`
			New entropy.JobID `json:"new_job_id"`
		}
		err = json.Unmarshal(r.Action.Result, &result)
		return cmp.Or(result.New, result.Job), err
	}
}
