package fabric_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/all"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/approval"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse/chdbtest"
)

const (
	hiddenMarker  = "canary-of-variables" // in --env values and secrets; visible only to their author and admins
	privateMarker = "canary-of-tenant"    // in arguments, payloads, output and files; hidden from users of other tenants
	messageMarker = "canary-of-messages"  // in the messages and replies of actors; hidden from those who cannot read the actor
)

// canaryLab is a control plane for finding leaks. The user alice and the operator oscar have created jobs and actions
// that contain the marker strings above, and the tests check who can see those strings.
type canaryLab struct {
	t      *testing.T
	c      *fabric.Control
	stop   func()
	tokens map[string]string
	ids    []string // every ID and name that a route may ask for
}

func newCanaryLab(t *testing.T, cfg fabric.ControlConfig) *canaryLab {
	cfg.DataDir, cfg.Rules.File = t.TempDir(), filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(cfg.Rules.File, []byte(canaryRules), 0o600); err != nil {
		t.Fatal(err)
	}
	c, stop := runBusControl(t, cfg)
	runWorker(t, c)
	l := &canaryLab{t: t, c: c, stop: stop, tokens: map[string]string{"admin": secret(t, c, fabric.AdminTokenFile), "nobody": "",
		"producer": token(t, c, auth.TokenSpec{Role: core.RoleProducer, Name: "producer"}).Token}}
	for name, who := range map[string]auth.TokenSpec{
		"alice": {Level: core.RoleUser, Tenant: "vision"}, "mate": {Level: core.RoleUser, Tenant: "vision"}, "bob": {Level: core.RoleUser},
		"vera": {Level: core.RoleViewer}, "olga": {Level: core.RoleOperator}, "oscar": {Level: core.RoleOperator},
	} {
		who.Role, who.Name = core.RolePerson, name
		l.tokens[name] = token(t, c, who).Token
	}
	l.plantJobs()
	l.plantActions()
	l.plantMessages()
	l.collectIDs()
	return l
}

func (l *canaryLab) do(who, method, path, body string) (int, string) {
	l.t.Helper()
	req, err := http.NewRequestWithContext(l.t.Context(), method, l.c.URL()+path, strings.NewReader(body))
	if err != nil {
		l.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if l.tokens[who] != "" {
		req.Header.Set("Authorization", "Bearer "+l.tokens[who])
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		l.t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		l.t.Fatal(err)
	}
	return res.StatusCode, string(text)
}

func (l *canaryLab) must(who, method, path, body string) string {
	l.t.Helper()
	status, text := l.do(who, method, path, body)
	if status >= 300 {
		l.t.Fatalf("%s %s as %s: %d %s", method, path, who, status, text)
	}
	return text
}

// finish waits until a job or an action has ended, and returns its ID. The kind is "jobs" or "actions", and answer is
// the JSON response that holds the ID.
func (l *canaryLab) finish(kind, answer string) string {
	l.t.Helper()
	var made struct{ ID, State string }
	if err := json.Unmarshal([]byte(answer), &made); err != nil || made.ID == "" {
		l.t.Fatalf("no ID in %s: %v", answer, err)
	}
	await.Until(l.t, kind+" "+made.ID+" finishes", func() bool {
		return json.Unmarshal([]byte(l.must("admin", "GET", "/v1/"+kind+"/"+made.ID, "")), &made) == nil && entropy.State(made.State).Terminal()
	})
	return made.ID
}

const canarySpec = `{"tenant":"vision","command":["sh","-c","echo ` + privateMarker + ` | tee out >&2; cat out"],"artifacts":["out"],"env":{"KEY":"` + hiddenMarker + `"}`

// plantJobs creates jobs that contain the marker strings: a plain job, an array, retries, a clone and scheduled jobs.
func (l *canaryLab) plantJobs() {
	l.must("alice", "PUT", "/v1/secrets/key", fmt.Sprintf(`{"value":%q}`, base64.StdEncoding.EncodeToString([]byte(hiddenMarker))))
	spec := canarySpec + `,"secrets":{"SECRET":"key"}}`
	l.finish("jobs", l.must("alice", "POST", "/v1/jobs", `{"id":"plain","spec":`+spec+`}`))
	l.finish("jobs", l.must("alice", "POST", "/v1/jobs", `{"id":"sweep","array":{"last":1},"spec":`+spec+`}`))
	l.must("alice", "POST", "/v1/jobs", `{"id":"handled","spec":{"handler":"none","payload":"`+privateMarker+`","env":{"KEY":"`+hiddenMarker+`"}}}`)
	l.finish("jobs", l.must("mate", "POST", "/v1/jobs/plain/retry", ""))
	l.finish("jobs", l.must("olga", "POST", "/v1/jobs/sweep/retry", ""))
	var original struct{ Spec json.RawMessage }
	if err := json.Unmarshal([]byte(l.must("alice", "GET", "/v1/jobs/plain", "")), &original); err != nil {
		l.t.Fatal(err)
	}
	l.finish("jobs", l.must("alice", "POST", "/v1/jobs", `{"id":"clone","spec":`+string(original.Spec)+`}`))

	l.must("alice", "PUT", "/v1/kinds/account", spec)
	l.must("bob", "POST", "/v1/schedules", `{"schedule":{"name":"nightly","cron":"@yearly","job":{"command":["true"]}}}`)
	for _, name := range []string{"nightly", "gone"} {
		l.must("alice", "POST", "/v1/schedules", `{"schedule":{"name":"`+name+`","cron":"@yearly","job":`+spec+`}}`)
		l.finish("jobs", l.must("olga", "POST", "/v1/schedules/vision%2F"+name+"/fire", ""))
	}
	fired := l.finish("jobs", l.must("mate", "POST", "/v1/schedules/gone/fire", ""))
	l.must("alice", "POST", "/v1/schedules/gone/delete", "")
	for _, who := range []string{"bob", "mate"} {
		l.must(who, "POST", "/v1/schedules", `{"schedule":{"name":"gone","cron":"@yearly","job":{"command":["true"]}}}`)
	}
	for _, path := range []string{"/v1/jobs/plain", "/v1/jobs/" + fired, "/v1/schedules/nightly", "/v1/events?entity=schedule:nightly"} {
		if text := l.must("alice", "GET", path, ""); !strings.Contains(text, hiddenMarker) {
			l.t.Errorf("alice cannot read her own variable at %s: %s", path, text)
		}
	}
}

// plantActions requests actions whose arguments contain the marker strings. It covers direct, nested, scheduled, failed
// and malformed requests, and one that waits for approval.
func (l *canaryLab) plantActions() {
	submit := `"command":"submit_job","args":{"spec":` + canarySpec + `}}`
	envelope := func(id, attrs string) string {
		return `{"id":"` + id + `","event_type":"action.requested","attrs":{` + attrs + `}}`
	}
	for id, attrs := range map[string]string{
		"direct":      submit,
		"each":        `"command":"for_each","args":{"entities":["site:1"],"action":{` + submit + `}}`,
		"compensated": `"command":"cancel_job","args":{"job_id":"none"},"ttl_sec":1,"on_failure":{` + submit + `}`,
		"failed":      `"command":"submit_job","args":{"spec":{"env":{"KEY":"` + hiddenMarker + `"}}}`,
	} {
		l.must("oscar", "POST", "/v1/actions", envelope(id, attrs))
		l.finish("actions", `{"id":"`+id+`"}`)
	}
	l.must("oscar", "POST", "/v1/actions", envelope("waiting", submit+`,"approval":true`))
	l.must("alice", "POST", "/v1/actions", envelope("hers", `"command":"paint","args":{"color":"`+privateMarker+`"}`))
	l.must("oscar", "POST", "/v1/schedules", `{"schedule":{"name":"acts","cron":"@yearly","action":`+envelope("", submit)+`}}`)
	l.finish("actions", l.must("olga", "POST", "/v1/schedules/acts/fire", ""))
	malformed := envelope("malformed", submit+`,"ttl_sec":-1`)
	for i, text := range []string{malformed, malformed[:len(malformed)-1]} {
		if err := l.c.Bus().Publish(l.t.Context(), bus.SubjectRequested, fmt.Sprint("malformed", i), []byte(text)); err != nil {
			l.t.Fatal(err)
		}
	}
	await.Until(l.t, "both messages are dead letters", func() bool { return strings.Count(l.must("admin", "GET", "/v1/dlq", ""), `"unprocessable"`) == 2 })
	if text := l.must("oscar", "GET", "/v1/actions/direct", ""); !strings.Contains(text, hiddenMarker) {
		l.t.Errorf("oscar cannot read his own request: %s", text)
	}
}

// plantMessages asks an actor through send_actor, with the marker in the bodies, the replies and a rejection. It covers
// direct, nested, scheduled and malformed requests, one that waits for approval, and the request of a rule.
func (l *canaryLab) plantMessages() {
	serveEcho(l.t, l.c)
	l.must("admin", "PUT", "/v1/kinds/echo", `{"handler":"echo"}`)
	ask := func(body string) string {
		return `"command":"send_actor","args":{"to":{"kind":"echo","name":"a"},"body":"` + body + `","wait":"10m"}`
	}
	envelope := func(id, attrs string) string {
		return `{"id":"` + id + `","event_type":"action.requested","attrs":{` + attrs + `}}`
	}
	for id, attrs := range map[string]string{"asked": ask(messageMarker), "refused": ask("reject " + messageMarker),
		"asked-each": `"command":"for_each","args":{"entities":["site:1"],"action":{` + ask(messageMarker) + `}}`} {
		l.must("oscar", "POST", "/v1/actions", envelope(id, attrs))
		l.finish("actions", `{"id":"`+id+`"}`)
		var own actions.Action
		if json.Unmarshal([]byte(l.must("oscar", "GET", "/v1/actions/"+id, "")), &own) != nil || !reveals(string(own.Result), messageMarker) {
			l.t.Errorf("oscar cannot read the result of his action %s: %s", id, own.Result)
		}
	}
	l.must("oscar", "POST", "/v1/actions", envelope("ask-waiting", ask(messageMarker)+`,"approval":true`))
	l.must("oscar", "POST", "/v1/schedules", `{"schedule":{"name":"asks","cron":"@yearly","action":`+envelope("", ask(messageMarker))+`}}`)
	l.finish("actions", l.must("oscar", "POST", "/v1/schedules/asks/fire", ""))
	malformed := envelope("no-address", `"command":"send_actor","args":{"to":"echo/a","body":"`+messageMarker+`"}`)
	for i, text := range []string{malformed, malformed[:len(malformed)-1]} {
		if err := l.c.Bus().Publish(l.t.Context(), bus.SubjectRequested, fmt.Sprint("no-address", i), []byte(text)); err != nil {
			l.t.Fatal(err)
		}
	}
	await.Until(l.t, "both messages are dead letters", func() bool { return strings.Count(l.must("admin", "GET", "/v1/dlq", ""), `"unprocessable"`) == 4 })
	surprise(l.t, l.c, "deviation", "device:7", "late")
	untilOnTheBus(l.t, l.c, map[string]int{"entropy.suggested.device": 1})
	await.Until(l.t, "the rule's ask is answered", func() bool {
		return strings.Contains(l.must("admin", "GET", "/v1/actions?entity_id=device:7&state=succeeded", ""), "send_actor")
	})
	if text := l.must("admin", "GET", "/v1/entropy/suggestions", ""); !reveals(text, messageMarker) {
		l.t.Errorf("an admin cannot read the rule's message: %s", text)
	}
}

const canaryRules = `rules: [{name: tell, when: 'kind == "device"', mode: act, reversible: false,
  do: {command: send_actor, args: {to: {kind: echo, name: "{id}"}, body: ` + messageMarker + `, wait: 10m}}}]`

// collectIDs waits until the bus and the ledger have every event. It then sets l.ids to the IDs of the entities in
// those events, except tokens and workers.
func (l *canaryLab) collectIDs() {
	untilPublished(l.t, l.c)
	events := journaled(l.t, l.c)
	await.Until(l.t, "the ledger has every event", func() bool {
		at, err := fabric.LedgerOf(l.c).Relayed(l.t.Context())
		return err == nil && at.Seq >= events[len(events)-1].Seq
	})
	ids := map[string]bool{"vision/nightly": true}
	for _, e := range events {
		if kind, id := entropy.SplitEntity(e.EntityID); kind != core.KindToken && kind != core.KindWorker {
			ids[id] = true
		}
	}
	l.ids = slices.Sorted(maps.Keys(ids))
}

// reveals reports whether a text has a marker, plain or in base64 at any alignment.
func reveals(text, marker string) bool {
	for skip := range 3 {
		whole := marker[skip:]
		if strings.Contains(text, base64.StdEncoding.EncodeToString([]byte(whole[:len(whole)/3*3]))) {
			return true
		}
	}
	return strings.Contains(text, marker)
}

var pathParameter = regexp.MustCompile(`\{[^}]+\}`)

// paths returns the request paths to try for a route. It fills the route's first parameter with each ID in l.ids, and
// the other parameters with plausible values.
func (l *canaryLab) paths(route string) (all []string) {
	first := pathParameter.FindString(route)
	if first == "" {
		return []string{route}
	}
	for _, id := range l.ids {
		path := strings.Replace(route, first, url.PathEscape(id), 1)
		rest := strings.NewReplacer("{mode}", "pause", "{verb}", "cancel", "{sha256}", sumOf(privateMarker+"\n")).Replace(path)
		all = append(all, pathParameter.ReplaceAllString(rest, "out"))
	}
	return all
}

// routes returns the routes of the served OpenAPI document, split into those that read and those that change state.
func (l *canaryLab) routes() (reads, changes [][2]string) {
	var document struct {
		Paths map[string]map[string]any
	}
	if err := yaml.Unmarshal([]byte(l.must("nobody", "GET", "/v1/openapi.yaml", "")), &document); err != nil || len(document.Paths) < 90 {
		l.t.Fatalf("%d paths in the OpenAPI document: %v", len(document.Paths), err)
	}
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(document.Paths[path])) {
			switch route := [2]string{strings.ToUpper(method), path}; {
			case method == "get":
				reads = append(reads, route)
			case method != "delete": // deleting an object would hide it from later searches
				changes = append(changes, route)
			}
		}
	}
	return reads, changes
}

// search calls routes as one user, and returns those whose answers have a marker.
func (l *canaryLab) search(who string, routes [][2]string, markers ...string) (found []string) {
	for _, route := range routes {
		for _, path := range l.paths(route[1]) {
			body := ""
			switch {
			case path == "/v1/wait":
				body = `{"ids":["plain","sweep"]}`
			case strings.HasSuffix(path, "/prioritize"):
				body = `{"priority":1}`
			case path == "/v1/ledger" || path == "/v1/events" || path == "/events":
				path += "?limit=1000"
			}
			status, text := l.do(who, route[0], path, body)
			if slices.ContainsFunc(markers, func(m string) bool { return reveals(text, m) }) {
				found = append(found, route[0]+" "+path)
			}
			if status == http.StatusUnauthorized {
				break // the route refuses this user for any ID
			}
		}
	}
	return found
}

// proves S-2: no route, bus subject, trace or notification shows environment variables or secrets to anybody but their
// author and admins. None shows a tenant's arguments, output or files to another tenant. The routes come from the
// OpenAPI document, so new ones are covered automatically.
func TestCanary(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	var mu sync.Mutex
	var notifications []string
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		notifications = append(notifications, string(text))
	}))
	defer receiver.Close()
	t.Setenv("CANARY_RECEIVER", receiver.URL)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", receiver.URL)
	l := newCanaryLab(t, fabric.ControlConfig{Traces: true, Executors: all.Config{
		Notify:    &notify.Config{Private: true, Targets: map[string]notify.Target{"hook": {Kind: notify.Webhook, URL: "env:CANARY_RECEIVER"}, "slack": {Kind: notify.SlackWebhook, URL: "env:CANARY_RECEIVER"}}},
		Approvals: &approval.Config{Ask: []string{"hook", "slack"}, URL: "https://control.example.com", SigningSecret: "env:CANARY_RECEIVER", Users: map[string]string{"U1": "ann"}}}})
	await.Until(t, "both targets are asked for an approval", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return strings.Contains(strings.Join(notifications, ""), `"blocks"`) && strings.Contains(strings.Join(notifications, ""), `"approve":`)
	})

	reads, changes := l.routes()
	if found := l.search("admin", reads, hiddenMarker); !slices.Contains(found, "GET /v1/ledger?limit=1000") || !slices.ContainsFunc(found, func(s string) bool { return strings.HasPrefix(s, "GET /v1/dlq/") }) {
		t.Errorf("the search is blind: an admin finds the marker only at %q", found)
	}
	if found := l.search("mate", reads, privateMarker); !slices.Contains(found, "GET /v1/jobs/plain/logs") || !slices.Contains(found, "GET /v1/jobs/plain/artifacts/out") {
		t.Errorf("the search is blind: the tenant finds its work only at %q", found)
	}
	for _, who := range []string{"bob", "producer", "nobody", "vera", "mate", "olga"} {
		markers := []string{hiddenMarker}
		if who != "olga" {
			markers = append(markers, messageMarker)
		}
		if who == "bob" || who == "producer" || who == "nobody" {
			markers = append(markers, privateMarker)
		}
		if found := l.search(who, slices.Concat(reads, changes), markers...); len(found) > 0 {
			t.Errorf("%s finds a marker at %q", who, found)
		}
	}
	l.collectIDs() // now including the objects that olga's retries, firings and replays created
	if found := l.search("olga", reads, hiddenMarker); len(found) > 0 {
		t.Errorf("olga finds the marker in her own copies at %q", found)
	}
	if ledger := l.must("vera", "GET", "/v1/ledger?limit=3", ""); strings.Count(ledger, `"row"`) != 3 || strings.Contains(l.must("vera", "GET", "/v1/ledger?limit=1000", ""), `"token.`) {
		t.Errorf("a viewer's page of the ledger is short, or it has the events of tokens: %s", ledger)
	}

	l.searchBus()
	l.stop() // sends the last traces
	mu.Lock()
	defer mu.Unlock()
	if text := strings.Join(notifications, "\n"); reveals(text, hiddenMarker) || reveals(text, messageMarker) || !strings.Contains(text, "KEY") || !strings.Contains(text, "entropy.tenant") {
		t.Errorf("the approval requests and traces are %s", text)
	}
}

// searchBus reads every stream that the bus lets a viewer read.
func (l *canaryLab) searchBus() {
	readable, _ := bus.Permissions(bus.Credential{Name: "vera", Role: bus.RoleReader})
	read := 0
	for _, stream := range l.c.Bus().Status(l.t.Context()).Streams {
		if !slices.Contains(readable.Allow, "$JS.API.STREAM.MSG.GET."+stream.Name) {
			continue
		}
		messages, err := l.c.Bus().Read(l.t.Context(), stream.Name, 0, 1<<20)
		if err != nil {
			l.t.Fatal(err)
		}
		for _, m := range messages {
			read++
			if text := fmt.Sprint(string(m.Data), m.Header); reveals(text, hiddenMarker) || reveals(text, messageMarker) {
				l.t.Errorf("the marker is on %s: %s", m.Subject, m.Data)
			}
		}
	}
	if read < 100 {
		l.t.Errorf("only %d messages were read", read)
	}
}

// proves S-2: ClickHouse gets neither variables nor the hashes of tokens.
func TestCanaryInClickHouse(t *testing.T) {
	t.Parallel()
	server := chdbtest.Start(t)
	l := newCanaryLab(t, fabric.ControlConfig{Ledger: fabric.LedgerConfig{ClickHouse: clickhouse.Config{URL: server.URL(), Pause: 10 * time.Millisecond}}})
	await.Until(t, "ClickHouse has every row", func() bool {
		s, _ := l.c.ClickHouse()
		return s.Met && s.Sent > 0 && s.Behind == 0
	})
	res, err := http.Post(strings.Replace(server.URL(), "://", "://default:@", 1), "text/plain", strings.NewReader("SELECT concat(body, toString(tags)) FROM entropy.event"))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	rows, err := io.ReadAll(res.Body)
	if text := string(rows); err != nil || reveals(text, hiddenMarker) || reveals(text, messageMarker) || strings.Contains(text, `"hash"`) || !strings.Contains(text, privateMarker) {
		t.Errorf("%v; ClickHouse has %s", err, text)
	}
}
