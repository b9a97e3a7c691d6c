package api_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/entropytest"
)

// keyedBody returns a body with the key "other" for a route whose body has an idempotency key, or else "".
func keyedBody(op operation) string {
	switch body := op.body.(type) {
	case nil, string:
		return ""
	case jobs.Outgoing, jobs.NamedMessage:
		return `{"key":"other"}`
	case oneOf:
		return keyedBody(operation{body: body[0]})
	}
	if t := reflect.TypeOf(op.body); t.Kind() == reflect.Struct {
		for name, body := range map[string]string{"idempotency_key": `{"idempotency_key":"other"}`, "operation_id": `{"operation_id":"other"}`,
			"operation": `{"operation":{"operation_id":"other"}}`} {
			if _, ok := jsonFields(t)[name]; ok {
				return body
			}
		}
	}
	return ""
}

func keyWorld(t *testing.T) *world {
	m := entropytest.NewMemory()
	return newWorld(t, m, m, nil)
}

func (w *world) keyed(path, key, body string) request {
	return request{method: "POST", path: path, token: w.admin, body: body, header: map[string]string{"Idempotency-Key": key}}
}

// The routes come from the OpenAPI document, so a new one with a key is covered.
func TestEveryRouteWithAKeyReadsTheHeader(t *testing.T) {
	w, read := keyWorld(t), 0
	fill := strings.NewReplacer("{id}", "a", "{name}", "a", "{verb}", "cancel", "workers/{name}/{mode}", "workers/a/drain", "{mode}", "pause")
	for route, op := range operations {
		method, path, _ := strings.Cut(route, " ")
		q := w.keyed(fill.Replace(path), "key", keyedBody(op))
		if q.method = method; q.body == "" {
			continue
		}
		switch resp, text := w.do(q); {
		case resp.StatusCode == 400 && strings.Contains(text, "Idempotency-Key"):
			read++
		case resp.StatusCode != 404 || !strings.Contains(text, "this server") && !strings.Contains(text, "this control plane"): // the test's server lacks the feature
			t.Errorf("%s accepts a header that contradicts the body: %d %s", route, resp.StatusCode, text)
		}
	}
	if read < 15 {
		t.Errorf("only %d routes were checked", read)
	}
}

func TestIdempotencyKeyHeader(t *testing.T) {
	w := keyWorld(t)
	w.want(request{method: "POST", path: "/v1/jobs", token: w.admin, body: `{"id":"a","spec":{"command":["true"],"actor":true}}`}, 201)
	const job, action = `{"spec":{"command":["true"]}}`, `{"event_type":"action.requested","attrs":{"command":"paint"}}`
	const named = `{"to":{"kind":"k","name":"a"},"body":1,"define":{"handler":"k"}`

	for _, key := range []string{`pay "1"`, `"pay \"1\""`} {
		w.want(w.keyed("/v1/actors/messages", key, named+`}`), 200, `"number":1`)
		w.want(w.keyed("/v1/actors/messages", key, named+`,"key":"pay \"1\""}`), 200, `"number":1`)
		w.want(w.keyed("/v1/jobs/a/messages", key, `{"body":1}`), 200, `"number":1`)
	}
	w.want(w.keyed("/v1/actors/messages", "next", named+`}`), 200, `"number":2`)
	w.want(w.keyed("/v1/jobs", "k", job), 201)
	w.want(w.keyed("/v1/jobs", "k", job), 200)
	w.want(w.keyed("/v1/jobs", "k", `{"id":"b","spec":{"command":["true"]}}`), 201)
	for _, created := range []int{2, 0} {
		if _, text := w.want(w.keyed("/v1/jobs", "k", fmt.Sprintf(`{"jobs":[%s,%[1]s]}`, job)), 200); strings.Count(text, `"created":true`) != created {
			t.Errorf("the batch should create %d jobs: %s", created, text)
		}
	}
	w.want(w.keyed("/v1/actions", "k", action), 200, `"idempotency_key":"k"`)
	w.want(w.keyed("/v1/actions", "k", action), 200, `"duplicate":true`)

	w.want(w.keyed("/v1/jobs/b/cancel", "not an ID", ""), 200)
	_, first := w.want(w.keyed("/v1/jobs/b/retry", "retry: 1", ""), 200)
	id, _, _ := strings.Cut(first, ",")
	w.want(w.keyed("/v1/jobs/b/retry", "retry: 1", ""), 200, id)
	for _, bad := range []string{"", `""`, `"open`, `"a";b`, `"\n"`, `"\x41"`, "é", strings.Repeat("k", 257)} {
		w.want(w.keyed("/v1/jobs", bad, job), 400, "must be one key")
	}
}

// A route without a key in the journal answers a repetition with the first response, and only to the same caller.
func TestARepeatedRequestGetsTheFirstResponse(t *testing.T) {
	tokens := new(fakeTokens)
	memory := entropytest.NewMemory()
	w := newWorld(t, memory, memory, func(c *api.Config) { c.Tokens = tokens })
	create := func(token, key, note string, created int) {
		t.Helper()
		q := w.keyed("/v1/tokens", key, `{"role":"join","note":"`+note+`"}`)
		q.token = token
		if w.want(q, 201, "ent1.c.-.s"); len(tokens.asked) != created {
			t.Errorf("key %s, note %s: %d tokens were created, want %d", key, note, len(tokens.asked), created)
		}
	}
	create(w.admin, "a", "one", 1)
	create(w.admin, "a", "one", 1)
	create(w.admin, "b", "one", 2)
	create(w.admin, "a", "two", 3)
	create(w.person("ada", "admin", ""), "a", "one", 4)
}
