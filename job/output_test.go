package job_test

import (
	"context"
	"log"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/job"
)

// fixedLog is a lab in which every job has the same output.
type fixedLog struct {
	job.Lab
	cut bool
}

func (l fixedLog) Log(context.Context, entropy.LogQuery) (entropy.LogChunk, error) {
	return entropy.LogChunk{Data: []byte("text"), Next: 4, Attempt: 1, EOF: true, Cut: l.cut}, nil
}

func TestOutputWarnsIfCut(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	lab := entropytest.Serve(t, tile.Handle(func(_ context.Context, s string) (string, error) { return s, nil }))
	for _, cut := range []bool{false, true} {
		out, err := job.Output(t.Context(), fixedLog{lab, cut}, job.Spec{Handler: "tile", Payload: []byte(`"a"`)})
		if string(out) != "text" || err != nil || strings.Contains(logged.String(), "output is missing") != cut {
			t.Errorf("cut = %t: output %q, error %v, log %q", cut, out, err, &logged)
		}
	}
}
