package controlm_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/controlm"
	"github.com/entropy-fabric/entropy/cluster/executor/executortest"
)

const token = "controlm-api-t0ken"

// fake is a Control-M server whose responses follow the vendor's documentation.
type fake struct {
	t      *testing.T
	status string // of job workbench:0001p
	held   string
	runs   int
	fail   *answer // the response to the next POST
	mute   bool    // ends connections instead of answering a POST
	calls  []string
	body   map[string]any

	ordered string   // ID of the action that ordered the job; "" makes the lookup fail
	run     []string // the job's states in successive polls of a run
}

// serving serializes a fake's requests across all connections.
var serving sync.Mutex

type answer struct {
	code int
	body string
}

func (f *fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("x-api-key") != token {
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprintf(w, `{"errors":[{"message":"Unauthorized","id":"EM1501","item":%q}]}`, r.Header.Get("x-api-key"))
		return
	}
	serving.Lock()
	defer serving.Unlock()
	what := r.Method + " " + r.URL.Path
	f.calls = append(f.calls, strings.TrimPrefix(what, "POST "))
	if r.Method == http.MethodPost {
		b, _ := io.ReadAll(r.Body)
		if err := json.Unmarshal(b, &f.body); err != nil {
			f.t.Errorf("%s with %q", what, b)
		}
		if f.mute {
			panic(http.ErrAbortHandler)
		}
		if f.fail != nil {
			w.WriteHeader(f.fail.code)
			io.WriteString(w, f.fail.body)
			return
		}
	}
	const job = "/automation-api/run/job/workbench:0001p/"
	switch what {
	case "GET " + job + "status":
		fmt.Fprintf(w, `{"jobId":"workbench:0001p","folderId":"workbench:00000","numberOfRuns":%d,"name":"TestJob1","folder":"AutomationAPISampleFlow",
			"type":"Command","status":%q,"held":%s,"deleted":"false","cyclic":"false","startTime":"Apr 26, 2016 10:43:47 AM","endTime":"Apr 26, 2016 10:44:47 AM",
			"outputURI":"https://host:8443/automation-api/run/job/workbench:0001p/output","logURI":"https://host:8443/automation-api/run/job/workbench:0001p/log"}`,
			f.runs, f.status, f.held)
	case "POST " + job + "hold", "POST " + job + "free":
		io.WriteString(w, `{"message":"Success"}`)
	case "POST " + job + "rerun":
		fmt.Fprintf(w, `{"jobId":"workbench:0001p","numberOfRuns":%d,"name":"TestJob1","status":"Executing"}`, f.runs+1)
	case "POST /automation-api/run/order":
		io.WriteString(w, `{"runId":"2d4af716-e31d-48ef-a434-16575303752d","statusURI":"https://host:8443/automation-api/run/status/2d4af716-e31d-48ef-a434-16575303752d"}`)
	case "GET /automation-api/run/jobs/status":
		if q := r.URL.Query(); q.Get("ctm") != "workbench" || q.Get("folder") != "AutomationAPISampleFlow" {
			f.t.Errorf("jobs of %v are asked for", q)
		}
		io.WriteString(w, `{"statuses":[{"jobId":"workbench:0001p","name":"TestJob1","status":"Executing"}],"startIndex":0,"itemsPerPage":25,"total":1}`)
	case "GET /automation-api/run/status/2d4af716-e31d-48ef-a434-16575303752d":
		if r.URL.Query().Get("startIndex") == "" {
			io.WriteString(w, `{"statuses":[{"jobId":"workbench:00000","name":"AutomationAPISampleFlow","type":"Folder","status":"Ended OK","deleted":"false"}],"itemsPerPage":1,"total":2}`)
			return
		}
		fmt.Fprintf(w, `{"statuses":[{"jobId":"workbench:0001p","name":"TestJob1","status":%q,"held":false,"deleted":false}],"startIndex":1,"itemsPerPage":1,"total":2}`, f.run[0])
		f.run = f.run[min(1, len(f.run)-1):]
	case "GET " + job + "get":
		if f.ordered != "" {
			fmt.Fprintf(w, `{"TestJob1":{"Type":"Job:Command","Variables":[{"ENTROPY_ACTION_ID":%q}]}}`, f.ordered)
			return
		}
		fallthrough
	default:
		w.WriteHeader(http.StatusNotFound)
		io.WriteString(w, `{"errors":[{"message":"No jobs were found","id":"EM0061"}]}`)
	}
}

func start(t *testing.T, f *fake) executortest.Handlers {
	t.Helper()
	f.t = t
	srv := httptest.NewServer(f)
	t.Cleanup(srv.Close)
	t.Setenv("CTM_TEST_TOKEN", token)
	h := executortest.Handlers{}
	if err := controlm.Register(h, controlm.Config{Endpoint: srv.URL + "/automation-api", Token: "env:CTM_TEST_TOKEN",
		Folders: []string{"workbench/AutomationAPI*"}, Timeout: entropy.Duration(time.Second), Poll: entropy.Duration(time.Millisecond)}); err != nil {
		t.Fatal(err)
	}
	return h
}

// proves A-6: hold, free and rerun are sent only if the job is not already in the desired state.
func TestJob(t *testing.T) {
	for _, c := range []struct {
		verb, status, held, args string
		runs                     int
		want                     []string
	}{
		{"hold", "Wait Condition", `"false"`, "", 1, []string{"hold"}},
		{"hold", "Wait Condition", `true`, "", 1, nil},
		{"free", "Wait User", `"true"`, "", 1, []string{"free"}},
		{"free", "Wait User", `false`, "", 1, nil},
		{"rerun", "Ended Not OK", `false`, "", 1, []string{"rerun"}},
		{"rerun", "Ended OK", `false`, "", 1, []string{"rerun"}},
		{"rerun", "Executing", `false`, "", 2, nil},
		{"rerun", "Ended OK", `false`, `,"runs":1`, 2, nil}, // it was rerun, and has ended again
		{"rerun", "Ended OK", `false`, `,"runs":2`, 2, []string{"rerun"}},
	} {
		f := &fake{status: c.status, held: c.held, runs: c.runs}
		res, err := start(t, f).Call(t.Context(), "controlm_"+c.verb, `{"job_id":"workbench:0001p"`+c.args+`}`)
		if err != nil {
			t.Errorf("%v: %v", c, err)
			continue
		}
		var got []string
		for _, call := range f.calls[1:] {
			got = append(got, strings.TrimPrefix(call, "/automation-api/run/job/workbench:0001p/"))
		}
		if !slices.Equal(got, c.want) || (res["already"] == true) != (len(c.want) == 0) {
			t.Errorf("%v: %v, %v", c, f.calls, res)
		}
	}
}

// proves A-6: an order (Control-M's term for a request to run jobs) carries the action's ID.
func TestRun(t *testing.T) {
	f := &fake{}
	res, err := start(t, f).Call(t.Context(), "controlm_run", `{"ctm":"workbench","folder":"AutomationAPISampleFlow","jobs":"TestJob*","variables":{"SLOT":"16:30"}}`)
	if err != nil || res["run_id"] != "2d4af716-e31d-48ef-a434-16575303752d" {
		t.Fatalf("%v, %v", res, err)
	}
	if got := fmt.Sprint(f.body); got != "map[ctm:workbench folder:AutomationAPISampleFlow hold:false ignoreCriteria:false jobs:TestJob* variables:[map[ENTROPY_ACTION_ID:act-1] map[SLOT:16:30]]]" {
		t.Errorf("it was sent %s", got)
	}
}

// proves A-6: if the response to an order (a request to run jobs) is lost, the handler asks Control-M whether the order
// arrived. The action's next attempt asks too, before it sends the order again.
func TestOpenOrder(t *testing.T) {
	second := func(task *executor.Task) { task.Order.Attempt = 2 }
	for name, c := range map[string]struct {
		fake   fake
		change func(*executor.Task)
		orders int
		want   string // the ordered job IDs, or the kind of failure
	}{
		"504, heard":                {fake: fake{fail: &answer{504, "<html>"}, ordered: "act-1"}, orders: 1, want: "[workbench:0001p]"},
		"502, not heard":            {fake: fake{fail: &answer{502, ""}, ordered: "act-12"}, orders: 1, want: "outcome_unknown"},
		"no answer, heard":          {fake: fake{mute: true, ordered: "act-1"}, orders: 1, want: "[workbench:0001p]"},
		"the next attempt finds it": {fake: fake{ordered: "act-1"}, change: second, want: "[workbench:0001p]"},
		"the next attempt orders":   {fake: fake{ordered: "act-12"}, change: second, orders: 1, want: "<nil>"},
		"nobody can tell":           {fake: fake{}, change: second, want: "outcome_unknown final"},
	} {
		f := &c.fake
		if c.change == nil {
			c.change = func(*executor.Task) {}
		}
		res, err := start(t, f).Call(t.Context(), "controlm_run", `{"ctm":"workbench","folder":"AutomationAPISampleFlow"}`, c.change)
		got := fmt.Sprint(res["jobs"])
		if err != nil {
			kind, final := executortest.KindOf(err)
			if got = kind; final {
				got += " final"
			}
		}
		orders := 0
		for _, call := range f.calls {
			if call == "/automation-api/run/order" {
				orders++
			}
		}
		if got != c.want || orders != c.orders {
			t.Errorf("%s: %s after %d orders, want %s after %d: %v", name, got, orders, c.want, c.orders, err)
		}
	}
}

// proves A-6: the handler waits until all jobs of a run have ended, and fails if any of them failed.
func TestWait(t *testing.T) {
	for last, want := range map[string]string{"Ended OK": "", "Ended Not OK": "ended_not_ok final"} {
		f := &fake{run: []string{"Wait Condition", "Executing", last}}
		res, err := start(t, f).Call(t.Context(), "controlm_run", `{"ctm":"workbench","folder":"AutomationAPISampleFlow","wait":true}`)
		if want != "" {
			check(t, err, want)
			if !strings.Contains(err.Error(), "1 of 2 jobs ended not OK: TestJob1 (workbench:0001p)") {
				t.Error(err)
			}
		} else if err != nil || res["ended"] != 2.0 {
			t.Errorf("%v, %v", res, err)
		}
		if len(f.run) != 1 {
			t.Errorf("%s: %d states were not waited for", last, len(f.run)-1)
		}
	}
}

// proves A-3: the errors that Control-M documents are classified correctly, and no message reveals the token.
func TestErrors(t *testing.T) {
	const ok = `{"ctm":"workbench","folder":"AutomationAPISampleFlow"}`
	for _, c := range []struct {
		args string
		fail *answer
		want string
	}{
		{ok, &answer{400, `{"errors":[{"message":"Folder does not exist","id":"EM0063"}]}`}, "invalid final"},
		{ok, &answer{500, `{"errors":[{"message":"Gateway is down","id":"EM0100"}]}`}, "unavailable"},
		{ok, &answer{403, `{}`}, "forbidden final"},
		{`{"ctm":"workbench","folder":"Payroll"}`, nil, "not_allowed final"},
		{`{"ctm":"*","folder":"AutomationAPISampleFlow"}`, nil, "invalid final"},
		{`{"folder":"x"}`, nil, "invalid final"},
	} {
		_, err := start(t, &fake{fail: c.fail}).Call(t.Context(), "controlm_run", c.args)
		check(t, err, c.want)
	}
	h := start(t, &fake{status: "Ended OK", held: "false"})
	for args, want := range map[string]string{`{"job_id":"workbench:none"}`: "not_found final", `{"job_id":"a/../b"}`: "invalid final", `{}`: "invalid final"} {
		_, err := h.Call(t.Context(), "controlm_rerun", args)
		check(t, err, want)
	}
	if res, err := h.Call(t.Context(), "controlm_rerun", `{"job_id":"workbench:0001p"}`, executortest.Dry); err != nil || res["would"] != "rerun" {
		t.Errorf("dry run: %v, %v", res, err)
	}
	t.Setenv("CTM_TEST_TOKEN", "another-secret")
	_, err := h.Call(t.Context(), "controlm_hold", `{"job_id":"workbench:0001p"}`)
	check(t, err, "unauthorized final")
}

func check(t *testing.T, err error, want string) {
	t.Helper()
	kind, final := executortest.KindOf(err)
	if final {
		kind += " final"
	}
	if err == nil || kind != want || strings.Contains(err.Error(), token) || strings.Contains(err.Error(), "another-secret") {
		t.Errorf("%v (%s), want %s", err, kind, want)
	}
}
