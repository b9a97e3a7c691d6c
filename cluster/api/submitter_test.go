package api_test

import (
	"context"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/entropytest"
)

// noSecrets is a store without any secret.
type noSecrets struct{ api.Secrets }

func (noSecrets) Check(context.Context, *entropy.JobSpec) error {
	return entropy.Errorf(entropy.CodeInvalid, "no such secret")
}

// proves S-1: the server restricts callers to their tenant even if the service ignores the caller's identity.
func TestCustomServiceIsConfined(t *testing.T) {
	m := entropytest.NewMemory()
	backend := newWorld(t, m, m, nil).adminClient()
	w := newWorld(t, backend, m, func(c *api.Config) { c.Secrets = noSecrets{} })
	ann, olga := w.person("ann", core.RoleUser, "blue"), w.person("olga", core.RoleOperator, "olga")
	const job, schedule = `{"command": ["true"]`, `{"schedule": {"cron": "@yearly", "name": "s", "job": `
	send := func(token, route, body string, status int, words ...string) {
		t.Helper()
		method, path, _ := strings.Cut(route, " ")
		w.want(request{method: method, path: path, token: token, body: body}, status, words...)
	}
	send(olga, "PUT /v1/policy", `{"policy": {"tenants": {"blue": {"max_priority": 5}}}}`, 200)
	send(olga, "POST /v1/jobs", `{"id": "theirs", "spec": `+job+`}}`, 201)
	send(ann, "POST /v1/jobs", `{"id": "mine", "spec": `+job+`}}`, 201)
	send(ann, "GET /v1/jobs/mine", "", 200, "blue")
	send(ann, "POST /v1/schedules", schedule+job+`}}}`, 200, "blue")

	for _, c := range []struct {
		field  string
		status int
		why    string
	}{
		{`"tenant": "red"`, 403, "you belong to tenant blue"},
		{`"after": [{"job": "theirs"}]`, 404, "has no job theirs"},
		{`"retry_of": "theirs"`, 404, "has no job theirs"},
		{`"env": {"A": "(hidden)"}`, 400, "is hidden"},
		{`"secrets": {"A": "a"}`, 400, "no such secret"},
	} {
		spec := job + ", " + c.field + "}"
		send(ann, "POST /v1/jobs", `{"spec": `+spec+`}`, c.status, c.why)
		send(ann, "POST /v1/jobs", `{"jobs": [{"spec": `+spec+`}]}`, c.status, c.why)
		send(ann, "POST /v1/schedules", schedule+spec+`}}`, c.status, c.why)
		send(ann, "POST /v1/schedules/s/update", schedule+spec+`}}`, c.status, c.why)
	}
	send(ann, "POST /v1/jobs/mine/prioritize", `{"priority": 6}`, 403)
	send(ann, "POST /v1/bulk", `{"verb": "prioritize", "ids": ["mine"], "priority": 6}`, 403)
	send(olga, "POST /v1/jobs/mine/prioritize", `{"priority": 6}`, 200)
}
