package fabric_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// proves A-7: the explanation of an action that no executor accepts gives the reason, and suggests a similar command.
func TestMisspelledCommandIsExplained(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	ctx := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"})
	r, err := c.Service().RequestAction(ctx, entropy.ActionRequest{Envelope: json.RawMessage(`{"id":"x1","event_type":"action.requested","attrs":{"command":"restrat_job"}}`)})
	if err != nil {
		t.Fatal(err)
	}
	var x entropy.ActionExplanation
	await.UntilWithin(t, await.Limit, func() string { return "the order does not go out: " + x.Summary }, func() bool {
		x, err = c.Service().ExplainAction(ctx, r.Action.ID)
		return err != nil || len(x.Causes) > 0
	})
	if err != nil || x.Causes[0].Code != actions.HurdleNoExecutor || !strings.Contains(x.Summary, "did you mean restart_job?") {
		t.Errorf("%+v %v", x, err)
	}
}
