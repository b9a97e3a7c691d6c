package fleetcmd

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// slowAttention is a client whose Attention call is slow. Its other calls return immediately.
type slowAttention struct{ cli.Client }

func (slowAttention) Status(context.Context) (entropy.Status, error) { return entropy.Status{}, nil }

func (slowAttention) Jobs(ctx context.Context, _ entropy.JobFilter) (entropy.JobPage, error) {
	return entropy.JobPage{Jobs: []*entropy.Job{{ID: "a", State: entropy.Running}}}, ctx.Err()
}

func (slowAttention) Attention(ctx context.Context) (service.Attention, error) {
	<-ctx.Done()
	return service.Attention{}, ctx.Err()
}

// proves O-2: top shows the jobs even if the check for what needs attention times out
func TestTopWithSlowAttention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &top{client: slowAttention{}, view: 'j'}
		v.refresh(t.Context())
		if v.message != "" || len(v.jobs) != 1 || len(v.needs.Unchecked) != 1 {
			t.Errorf("message %q, %d jobs, unchecked %q", v.message, len(v.jobs), v.needs.Unchecked)
		}
	})
}

func TestSpecialKeysInTopsSearch(t *testing.T) {
	v := &top{view: 'j'}
	for _, k := range keysIn("/q\x1b[A\x1b[D\x1b[6~ü\x1b[B") {
		v.press(t.Context(), k)
	}
	if v.find != "qü" {
		t.Errorf("the search is for %q", v.find)
	}
	if v.press(t.Context(), keysIn("\x03")[0]) {
		t.Error("Ctrl-C does not quit")
	}
}
