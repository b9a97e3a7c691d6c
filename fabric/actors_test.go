package fabric_test

import (
	"bytes"
	"context"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/job"
)

// actor uses the given client to start an actor job that only sleeps. It returns the job's ID, the token that the job
// was given, and a client that authenticates with that token.
func (l *lab) actor(by *entropy.Client, tenant string) (entropy.JobID, string, *entropy.Client) {
	l.t.Helper()
	file := filepath.Join(l.t.TempDir(), "token")
	id := l.submit(by, entropy.JobSpec{Actor: true, Tenant: tenant, Command: []string{"sh", "-c", `printf %s "$ENTROPY_TOKEN" > $0.new; mv $0.new $0; exec sleep 1000`, file}})
	var token []byte
	await.Until(l.t, "the actor has its token", func() bool {
		token, _ = os.ReadFile(file)
		return len(token) > 0
	})
	c, err := entropy.NewClient(entropy.ClientConfig{Server: l.url, Token: string(token)})
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(c.CloseIdle)
	return id, string(token), c
}

// askWith makes a request with a token, and returns the status and the body of the answer.
func (l *lab) askWith(token, method, path, body string) (int, string) {
	l.t.Helper()
	r, err := http.NewRequestWithContext(await.Context(l.t, await.Limit), method, l.url+path, strings.NewReader(body))
	if err != nil {
		l.t.Fatal(err)
	}
	r.Close, r.Header = true, http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		l.t.Fatal(err)
	}
	defer resp.Body.Close()
	var b bytes.Buffer
	_, _ = b.ReadFrom(resp.Body)
	return resp.StatusCode, b.String()
}

// documentedRoutes returns every route of the OpenAPI document, as "METHOD PATH".
func documentedRoutes(t *testing.T) (routes []string) {
	t.Helper()
	doc, err := os.ReadFile("../cluster/api/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var path string
	for _, m := range regexp.MustCompile(`(?m)^  (/\S*):$|^    (get|head|post|put|delete):$`).FindAllStringSubmatch(string(doc), -1) {
		if m[1] != "" {
			path = m[1]
		} else if strings.HasPrefix(path, "/v1/") {
			routes = append(routes, strings.ToUpper(m[2])+" "+path)
		}
	}
	return routes
}

// openToJobs lists routes that a job's own token may call, at least with some arguments. It omits the routes that have
// a job ID in their path.
var openToJobs = []string{"POST /v1/jobs", "GET /v1/jobs", "POST /v1/wait", "POST /v1/bulk", "GET /v1/events", "HEAD /v1/blobs/{sha256}",
	"GET /v1/actors", "PUT /v1/blobs/{sha256}", "PUT /v1/uploads/{sha256}", "POST /v1/blobs/missing", "POST /v1/certificates", "POST /v1/directories/probe",
	"GET /v1/session", "GET /v1/workers", "GET /v1/policy", "GET /v1/tenants", "POST /v1/actors/messages", "GET /v1/resolve", "POST /v1/resolve"}

// A job token gives access only to its job and that job's descendants, on every route. The token survives a restart, is
// never stored, and expires with its attempt.
func TestJobToken(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, time.Minute)
	l.worker("w1", 4)
	admin, ctx := l.client(), t.Context()
	root, rootToken, asRoot := l.actor(admin, "blue")
	child, token, asChild := l.actor(asRoot, "")
	other, _, _ := l.actor(admin, "blue")
	version := l.untilState(admin, other, entropy.Running).Version

	rejected := func(status int, body string) bool { // after many rejected credentials, the server answers 429 instead of 401
		return status == http.StatusUnauthorized || status == http.StatusTooManyRequests && strings.Contains(body, "without a valid credential")
	}
	routes, parameter := documentedRoutes(t), regexp.MustCompile(`\{[^}]*\}`)
	for _, route := range routes {
		method, path, _ := strings.Cut(route, " ")
		path = parameter.ReplaceAllString(strings.Replace(path, "{id}", string(other), 1), "1")
		if !rejected(l.askWith("", method, path, "{}")) || slices.Contains(openToJobs, route) {
			continue
		}
		if route == "POST /v1/jobs/{id}/messages" { // it may send to its owner's other actors
			continue
		}
		status, body := l.askWith(token, method, path, "{}")
		if hidden := status == http.StatusNotFound && strings.HasPrefix(path, "/v1/jobs/"); !hidden && !rejected(status, body) && status != http.StatusForbidden {
			t.Errorf("%s: %d %.200s", route, status, body)
		}
	}
	if len(routes) < 100 {
		t.Errorf("only %d routes were tried", len(routes))
	}
	for _, id := range []entropy.JobID{other, root} { // a child may send messages to its parent, but has no other access
		for _, r := range [][3]string{
			{"GET", "/v1/jobs"}, {"GET", "/v1/jobs?ancestor=ID"}, {"GET", "/v1/jobs?search=ID"}, {"GET", "/v1/events"}, {"GET", "/v1/events?entity=job:ID"},
			{"GET", "/v1/resolve?ref=ID"}, {"GET", "/v1/resolve?ref=last"}, {"GET", "/v1/resolve?ref=1"}, {"GET", "/v1/resolve?ref=3"},
			{"GET", "/v1/jobs/ID/messages"}, {"POST", "/v1/jobs/ID/cancel", "{}"}, {"POST", "/v1/wait", `{"ids":["ID"]}`},
			{"POST", "/v1/bulk", `{"verb":"cancel","ids":["ID"]}`}, {"POST", "/v1/bulk", `{"verb":"cancel","filter":{"tenant":"blue"}}`},
			{"POST", "/v1/jobs", `{"spec":{"command":["true"],"after":[{"job":"ID"}]}}`}, {"POST", "/v1/jobs", `{"spec":{"command":["true"],"retry_of":"ID"}}`},
			{"POST", "/v1/jobs", `{"spec":{"command":["true"],"after":[{"job":"ID","into":"results"}]}}`},
		} {
			named := strings.NewReplacer("ID", string(id))
			if status, body := l.askWith(token, r[0], named.Replace(r[1]), named.Replace(r[2])); status < 400 && (strings.Contains(body, "sleep 1000") || status == http.StatusCreated) {
				t.Errorf("%v for %s: %d %.200s", r, id, status, body)
			}
		}
	}
	if j := l.untilState(admin, other, entropy.Running); j.Version != version || l.untilState(admin, root, entropy.Running).CancelRequested {
		t.Errorf("a job outside of the token's reach was changed: %+v", j)
	}

	l.ctl.Kill()
	l.startControl()
	if _, err := asChild.Send(ctx, root, jobs.Outgoing{Body: []byte(`"hello"`)}); err != nil {
		t.Fatal(err)
	}
	if page, err := asRoot.Receive(ctx, jobs.MailQuery{JobID: root}); err != nil || len(page.Messages) != 1 || page.Messages[0].From != child || page.Children != 1 {
		t.Errorf("the parent receives %+v, %v", page, err)
	}
	if _, err := asRoot.Cancel(ctx, child, entropy.Operation{}); err != nil {
		t.Fatal(err)
	}
	l.untilState(admin, child, entropy.Canceled)
	if _, err := asChild.Send(ctx, root, jobs.Outgoing{Body: []byte("1")}); entropy.ErrorCode(err) != entropy.CodeSuperseded {
		t.Errorf("the token of an ended attempt sends: %v", err)
	}
	l.wantNowhere(token, rootToken)
}

// wantNowhere checks that no file of the control plane or a worker contains one of the tokens.
func (l *lab) wantNowhere(tokens ...string) {
	l.t.Helper()
	l.ctl.Kill()
	err := filepath.WalkDir(l.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil //nolint:nilerr // the worker may be deleting it
		}
		content, _ := os.ReadFile(path)
		for _, token := range tokens {
			if bytes.Contains(content, []byte(token)) || strings.Contains(l.ctl.Log(), token) {
				l.t.Errorf("%s, or the log, contains a job token", path)
			}
		}
		return nil
	})
	if err != nil {
		l.t.Fatal(err)
	}
}

// Retention keeps the children and the messages of an unfinished actor, however old they are.
func TestRetentionKeepsTrees(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, time.Minute)
	l.worker("w1", 2)
	c, quick := l.client(), entropy.JobSpec{Command: []string{"true"}}
	root, _, asRoot := l.actor(c, "")
	if _, err := c.Send(t.Context(), root, jobs.Outgoing{Body: []byte(`"<kept>"`)}); err != nil {
		t.Fatal(err)
	}
	child, stranger := l.submit(asRoot, quick), l.submit(c, quick)
	l.untilState(c, child, entropy.Succeeded)
	l.untilState(c, stranger, entropy.Succeeded)
	for range 80 { // add newer commits, because a prune always keeps the journal's newest ones
		l.submit(c, entropy.JobSpec{Command: []string{"true"}, Require: map[string]string{"no": "such"}})
	}
	policy, err := c.Policy(t.Context())
	if err == nil {
		policy.Retention.Set(service.RetentionRule{Jobs: entropy.Duration(30 * 24 * time.Hour)})
		_, err = c.SetPolicy(t.Context(), policy, entropy.Operation{})
	}
	if err != nil {
		t.Fatal(err)
	}
	l.ctl.Kill()

	control, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: l.path("control"), Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- control.Run(ctx) }()
	await.Until(t, "everybody has the events", func() bool {
		for _, r := range control.Outbox() {
			if r.Lag > 0 || r.Position.Seq == 0 {
				return false
			}
		}
		return true
	})
	if went, err := fabric.PruneAt(ctx, control, time.Now().Add(31*24*time.Hour), false); err != nil || went.Jobs != 1 || went.Events == 0 {
		t.Errorf("pruned: %+v, %v; want only the job outside of the tree", went, err)
	}
	stop()
	<-done

	l.startControl()
	l.untilState(asRoot, child, entropy.Succeeded)
	if page, err := asRoot.Receive(t.Context(), jobs.MailQuery{JobID: root}); err != nil || len(page.Messages) != 1 {
		t.Errorf("the actor receives %+v, %v", page, err)
	}
}

func TestWholeOutput(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, time.Minute)
	l.worker("w1", 1)
	zeros := func(n string) job.Spec { return job.Spec{Command: []string{"head", "-c", n, "/dev/zero"}} }
	if out, err := job.Output(t.Context(), l.client(), zeros("40000000")); len(out) != 40_000_000 || err != nil {
		t.Errorf("%d bytes, %v", len(out), err)
	}
}
