package api_test

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/entropytest"
)

// theirs is a marker in all of the other tenant's data. It must not appear in any response to the user under test.
const theirs = "orchid"

// bodies holds request bodies for the routes that have no ID in their path. Each tries to reach the other tenant's job.
var bodies = map[string]string{
	"POST /v1/attention/dismiss": `{"key":"failed:ja","at":"2030-01-01T00:00:00Z"}`,
	"POST /v1/jobs":              `{"jobs":[{"spec":{"command":["true"],"tenant":"blue"}}]}`,
	"POST /v1/bulk":              `{"verb":"cancel","ids":["ja"]}`,
	"POST /v1/resolve":           `{"refs":["ja","last","1"]}`,
	"POST /v1/wait":              `{"ids":["ja"]}`,
	"POST /v1/schedules":         `{"schedule":{"name":"mine","cron":"0 * * * *","job":{"command":["true"],"tenant":"blue"}}}`,
	"POST /v1/actions":           `{"command":"cancel_job","entity_id":"job:ja"}`,
	"POST /v1/actors/messages":   `{"tenant":"blue","to":{"kind":"k","name":"n"},"body":1,"define":{"command":["true"]}}`,
	"POST /v1/blobs/missing":     `{"sha256":["` + strings.Repeat("ab", 32) + `"]}`,
	"POST /v1/directories/probe": `{"dir":{"path":"/ja","inode":"1"},"submitter":"person:ann"}`,
	"POST /v1/logins":            ``,
	"POST /v1/certificates":      `{"csr":"ja"}`,
}

// proves S-1: no route gives a user access to another tenant's resources or reveals that they exist. Every new route
// that is open to users must be covered here.
func TestUsersReachTheirOwn(t *testing.T) {
	w, m := memoryWorld(t)
	blue := w.person("ann", core.RoleUser, "blue")
	red := w.person("bob", core.RoleUser, "red")
	spec := `{"name":"` + theirs + `","command":["` + theirs + `"],"env":{"KEY":"` + theirs + `"}}`
	w.want(request{method: "POST", path: "/v1/jobs", token: blue, body: `{"id":"ja","spec":` + spec + `}`}, 201)
	w.want(request{method: "POST", path: "/v1/schedules", token: blue, body: `{"schedule":{"name":"sa","cron":"0 * * * *","job":` + spec + `}}`}, 200)
	before, err := m.Job(t.Context(), "ja")
	if err != nil || before.TenantName() != "blue" || before.Principal != "person:ann" {
		t.Fatalf("%+v %v", before, err)
	}
	user := core.Principal{Role: core.RolePerson, Level: core.RoleUser}
	tried := 0
	for _, rt := range w.server.Routes() {
		if rt.Public || !rt.Admits(user) {
			continue
		}
		tried++
		name := rt.Method + " " + rt.Pattern
		path := strings.NewReplacer("/schedules/{name}", "/schedules/sa", "{id}", "ja", "{mode}", "pause", "{verb}", "cancel").Replace(rt.Pattern)
		body, named := bodies[name]
		if rt.Method == "POST" && path == rt.Pattern && !named {
			t.Errorf("%s: what does a user reach by it? Add a body that tries", name)
		}
		resp, got := w.do(request{method: rt.Method, path: concrete(path), token: red, body: body})
		if strings.Contains(got, theirs) {
			t.Errorf("%s shows what is of another tenant: %.200s", name, got)
		}
		if strings.Contains(path, "ja") || strings.Contains(path, "/sa") {
			if resp.StatusCode != http.StatusNotFound {
				t.Errorf("%s of another tenant: %d %.200s", name, resp.StatusCode, got)
			}
			_, none := w.do(request{method: rt.Method, path: strings.NewReplacer("ja", "zz", "/samples", "/samples", "/sa", "/zz").Replace(concrete(path)), token: red, body: body})
			if got = strings.NewReplacer("ja", "zz", " sa", " zz").Replace(got); got != none {
				t.Errorf("%s tells what exists from what does not:\n%s\n%s", name, got, none)
			}
		}
	}
	if tried < 35 {
		t.Errorf("only %d routes were tried", tried)
	}
	if after, err := m.Job(t.Context(), "ja"); err != nil || after.Version != before.Version {
		t.Errorf("the job was changed: %+v %v", after, err)
	}
	for _, sneaky := range []string{
		`{"spec":{"command":["true"],"after":[{"job":"ja"}]}}`,
		`{"jobs":[{"id":"x","spec":{"command":["true"]}},{"spec":{"command":["true"],"after":[{"job":"x"},{"job":"ja","on":"end"}]}}]}`,
	} {
		w.want(request{method: "POST", path: "/v1/jobs", token: red, body: sneaky}, 404)
	}
	w.want(request{method: "POST", path: "/v1/jobs", token: red, body: `{"spec":{"command":["true"],"retry_of":"ja"}}`}, 404)
	w.want(request{method: "POST", path: "/v1/jobs", token: red, body: `{"jobs":[{"id":"prep","array":{"last":2},"spec":{"command":["true"]}},{"spec":{"command":["true"],"after":[{"job":"prep.1"}]}}]}`}, 200, `"created":true`)
	w.want(request{method: "GET", path: "/v1/jobs?tenant=blue", token: red}, 403, "red")

	w.want(request{method: "POST", path: "/v1/schedules/sa/delete", token: blue}, 200)
	w.want(request{method: "POST", path: "/v1/schedules", token: red, body: `{"schedule":{"name":"sa","cron":"0 * * * *","job":{"command":["true"]}}}`}, 200)
	if _, got := w.want(request{method: "GET", path: "/v1/events?entity=schedule:sa", token: red}, 200, "schedule.created"); strings.Contains(got, theirs) {
		t.Errorf("who takes over a schedule's name sees what had it: %.300s", got)
	}
	w.want(request{method: "POST", path: "/v1/bulk", token: red, body: `{"verb":"cancel","filter":{"name":"` + theirs + `"}}`}, 200, `"matched":0`)
}

// proves S-1: users of one tenant share their jobs, an operator manages the cluster, and a viewer can only read. Each
// may use the routes that their session lists.
func TestLevels(t *testing.T) {
	w, _ := memoryWorld(t)
	ann, eve := w.person("ann", core.RoleUser, "blue"), w.person("eve", core.RoleUser, "blue")
	oda, vic := w.person("oda", core.RoleOperator, "oda"), w.person("vic", core.RoleViewer, "vic")
	w.want(request{method: "POST", path: "/v1/jobs", token: ann, body: `{"id":"j1","spec":{"command":["true"]}}`}, 201)
	w.want(request{method: "GET", path: "/v1/jobs", token: ann}, 200, `"j1"`, `"person:ann"`)
	w.want(request{method: "GET", path: "/v1/events", token: ann}, 200, "job:j1")
	w.want(request{method: "POST", path: "/v1/jobs/j1/hold", token: eve}, 200)
	w.want(request{method: "GET", path: "/v1/jobs/j1", token: vic}, 200, `"blue"`)
	w.want(request{method: "POST", path: "/v1/jobs/j1/cancel", token: vic}, 403, "has role viewer and cannot cancel jobs")
	w.want(request{method: "POST", path: "/v1/jobs/j1/cancel", token: oda}, 200)
	w.want(request{method: "GET", path: "/v1/events?entity=job:j1", token: vic}, 200, `"principal":"person:eve"`, `"principal":"person:oda"`)
	w.want(request{method: "POST", path: "/v1/tokens", token: oda, body: `{"role":"admin"}`}, 403)

	_, body := w.want(request{method: "GET", path: "/v1/session", token: ann}, 200)
	var s core.SessionInfo
	if err := json.Unmarshal([]byte(body), &s); err != nil || s.Name != "ann" || s.Level != core.RoleUser || s.Tenant != "blue" {
		t.Errorf("%s %v", body, err)
	}
}

// proves S-5: the values of environment variables are visible only to the submitter and to admins. Retrying another
// user's job does not reveal them.
func TestVariablesOfOthers(t *testing.T) {
	w, m := memoryWorld(t)
	ann, eve := w.person("ann", core.RoleUser, "blue"), w.person("eve", core.RoleUser, "blue")
	vic, root := w.person("vic", core.RoleViewer, "vic"), w.person("root", core.RoleAdmin, "root")
	spec := `{"command":["true"],"env":{"KEY":"` + theirs + `"}}`
	w.want(request{method: "POST", path: "/v1/jobs", token: ann, body: `{"id":"j1","spec":` + spec + `}`}, 201)
	w.want(request{method: "POST", path: "/v1/schedules", token: ann, body: `{"schedule":{"name":"s1","cron":"0 * * * *","job":` + spec + `}}`}, 200)
	w.want(request{method: "POST", path: "/v1/jobs/j1/cancel", token: eve}, 200)
	_, body := w.want(request{method: "POST", path: "/v1/jobs/j1/retry", token: eve}, 200, "(hidden)")
	var again entropy.Job
	if err := json.Unmarshal([]byte(body), &again); err != nil {
		t.Fatal(err)
	}
	if real, err := m.Job(t.Context(), again.ID); err != nil || real.Spec.Env["KEY"] != theirs {
		t.Errorf("what runs again lacks its variable: %+v %v", real, err)
	}
	for _, path := range []string{"/v1/jobs", "/v1/jobs/j1", "/v1/jobs/j1/wait", "/v1/events", "/v1/events?entity=job:j1", "/v1/schedules", "/v1/schedules/s1", "/v1/jobs/" + string(again.ID)} {
		for who, token := range map[string]string{"eve": eve, "vic": vic} {
			if _, got := w.want(request{method: "GET", path: path, token: token}, 200, "KEY", "(hidden)"); strings.Contains(got, theirs) {
				t.Errorf("%s sees by %s: %.300s", who, path, got)
			}
		}
		for _, token := range []string{ann, root, w.admin} {
			w.want(request{method: "GET", path: path, token: token}, 200, theirs)
		}
	}
	w.want(request{method: "POST", path: "/v1/jobs", token: eve, body: `{"spec":{"command":["true"],"env":{"KEY":"(hidden)"}}}`}, 400, "KEY is hidden")
}

// proves S-5: an update of a schedule reveals nobody's variables, and stays within the tenant
func TestVariablesOfUpdatedSchedule(t *testing.T) {
	w, _ := memoryWorld(t)
	ann, eve := w.person("ann", core.RoleUser, "blue"), w.person("eve", core.RoleUser, "blue")
	update := func(token, fields string, status int, want ...string) {
		t.Helper()
		w.want(request{method: "POST", path: "/v1/schedules/s1/update", token: token, body: `{"schedule":{` + fields + `}}`}, status, want...)
	}
	hidden := func(token, value string) {
		t.Helper()
		for _, path := range []string{"/v1/schedules/s1", "/v1/events?entity=schedule:s1"} {
			if _, got := w.want(request{method: "GET", path: path, token: token}, 200); strings.Contains(got, value) {
				t.Errorf("%s shows %s: %s", path, value, got)
			}
		}
	}
	w.want(request{method: "POST", path: "/v1/schedules", token: ann, body: `{"schedule":{"name":"s1","cron":"@daily","job":{"command":["true"],"env":{"KEY":"of-ann"}}}}`}, 200)
	update(eve, `"cron":"@hourly"`, 200, "@hourly", "(hidden)")
	hidden(eve, "of-ann")
	w.want(request{method: "GET", path: "/v1/schedules/s1", token: ann}, 200, "of-ann")
	update(eve, `"job":{"command":["env"],"env":{"KEY":"(hidden)"}}`, 400, "KEY is hidden")
	update(eve, `"job":{"command":["env"],"env":{"KEY":"of-eve"}}`, 200, "of-eve", "@hourly")
	hidden(eve, "of-ann")
	hidden(ann, "of-eve")
	update(eve, `"name":"s2"`, 400, "cannot be renamed")
	update(eve, `"job":{"command":["true"],"tenant":"red"}`, 403)
	update(w.admin, `"job":{"command":["true"],"tenant":"red"}`, 400, "another tenant")
}

// proves S-1: a short ID resolves only to the caller's own jobs, and an unknown one is not expanded.
func TestShortIDsOfUsers(t *testing.T) {
	m := entropytest.NewMemory()
	w := newWorld(t, m, m, func(c *api.Config) {
		c.Find = func(_ context.Context, part string, limit int, _ ...string) (found []string, err error) {
			for _, id := range []string{"01a29ecb-24b5-7000-8000-00006484b219", "01a29ecb-24b5-7000-8000-0000aaaaaaaa"} {
				if strings.Contains(id, part) && len(found) < limit {
					found = append(found, id)
				}
			}
			return found, nil
		}
	})
	blue, red := w.person("ann", core.RoleUser, "blue"), w.person("bob", core.RoleUser, "red")
	w.want(request{method: "POST", path: "/v1/jobs", token: blue, body: `{"id":"01a29ecb-24b5-7000-8000-00006484b219","spec":{"command":["true"]}}`}, 201)
	w.want(request{method: "POST", path: "/v1/jobs", token: red, body: `{"id":"01a29ecb-24b5-7000-8000-0000aaaaaaaa","spec":{"command":["true"]}}`}, 201)
	if _, got := w.want(request{method: "GET", path: "/v1/jobs/6484b219", token: red}, 404, "has no job 6484b219"); strings.Contains(got, "01a29ecb") {
		t.Errorf("it tells what exists: %s", got)
	}
	w.want(request{method: "GET", path: "/v1/jobs/01a29ecb", token: red}, 200, "aaaaaaaa")
	w.want(request{method: "GET", path: "/v1/jobs/01a29ecb", token: w.admin}, 409, "6484b219", "aaaaaaaa")
}

// proves S-1: a person signs in to the console as themselves
func TestPeopleSignIn(t *testing.T) {
	w, _ := memoryWorld(t)
	ann := w.person("ann", core.RoleUser, "blue")
	resp, _ := w.want(request{method: "POST", path: "/v1/session", body: `{"code":"` + ann + `"}`}, 204)
	cookie := resp.Cookies()[0]
	w.want(request{method: "GET", path: "/v1/session", header: map[string]string{"Cookie": cookie.Name + "=" + cookie.Value}}, 200, `"ann"`, `"user"`)
	_, body := w.want(request{method: "POST", path: "/v1/logins", token: ann}, 201)
	var login core.LoginCode
	if err := json.Unmarshal([]byte(body), &login); err != nil {
		t.Fatal(err)
	}
	w.want(request{method: "POST", path: "/v1/session", body: `{"code":"` + login.Code + `"}`}, 204)
}
