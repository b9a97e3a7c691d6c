package job_test

import (
	"context"
	"log"
	"strings"
	"testing"
	"time"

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

func TestOutputFailsIfCut(t *testing.T) {
	lab := entropytest.Serve(t, tile.Handle(func(_ context.Context, s string) (string, error) { return s, nil }))
	for _, cut := range []bool{false, true} {
		out, err := job.Output(t.Context(), fixedLog{lab, cut}, job.Spec{Handler: "tile", Payload: []byte(`"a"`)})
		if string(out) != "text" || (err != nil) != cut || cut && entropy.ErrorCode(err) != entropy.CodeConflict {
			t.Errorf("cut = %t: output %q, error %v", cut, out, err)
		}
	}
}

func TestWaitLogsNotes(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	lab := entropytest.Serve(t, tile.Handle(func(_ context.Context, s string) (string, error) { return s, nil }))
	for note, want := range map[string]bool{"it left processes running": true, "its start was delayed by 3s": false} {
		h, err := job.Start(t.Context(), noting{lab, note}, job.Spec{Handler: "tile", Payload: []byte(`"a"`)})
		if err == nil {
			_, err = job.Wait(t.Context(), h)
		}
		if err != nil || strings.Contains(logged.String(), note) != want {
			t.Errorf("note %q: error %v, log %q", note, err, &logged)
		}
	}
}

// noting is a lab in which every job ends with the same note.
type noting struct {
	job.Lab
	note string
}

func (l noting) Wait(ctx context.Context, ids []entropy.JobID, timeout time.Duration) ([]*entropy.Job, error) {
	done, err := l.Lab.Wait(ctx, ids, timeout)
	for i, j := range done {
		done[i] = j.Summary()
		done[i].Attempts = []entropy.Attempt{{Notes: []string{l.note}}}
	}
	return done, err
}
