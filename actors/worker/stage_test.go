package worker

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves W-7: if an artifact is changed or removed before its upload, the others are still delivered. If the job
// requested that file by name, the job fails permanently.
func TestFilesThatChangeBeforeTheyAreSent(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.noAttachments = true
		var dir string // artifact directory of the current attempt, whose log is uploaded before its artifacts
		f.fault = func(op string, _ int) fault {
			if op == "log" {
				if err := errors.Join(os.RemoveAll(dir+"/gone"), os.WriteFile(dir+"/short", nil, 0o600), os.WriteFile(dir+"/other", []byte("OTHER"), 0o600)); err != nil {
					t.Error(err)
				}
			}
			return fine
		}
		f.startNode(Config{Slots: 1, Handlers: map[string]Handler{"write": func(_ context.Context, r *Run) (any, error) {
			d, err := r.ArtifactDir()
			dir = d
			for _, name := range []string{"good", "gone", "short", "other"} {
				err = errors.Join(err, os.WriteFile(d+"/"+name, []byte(name), 0o600))
			}
			_, werr := io.WriteString(r.Stdout(), "x")
			return nil, errors.Join(err, werr)
		}}})
		for _, glob := range []string{"*", "gone"} {
			j := f.submit("of-"+strings.Trim(glob, "*")+"x", entropy.JobSpec{Handler: "write", Artifacts: []string{glob}})
			f.awaitDone(t, j)
			f.do(func() {
				c := j.completion
				if len(c.Artifacts) != 1 || c.Artifacts[0].Name != "good" || c.Permanent != (glob == "gone") || (c.Outcome == jobs.OutcomeFailed) != (glob == "gone") {
					t.Errorf("%s: %+v", glob, c)
				}
				if notes := strings.Join(c.Notes, "\n"); !strings.Contains(notes, `"gone"`) || !strings.Contains(notes, `"short"`) || !strings.Contains(notes, `"other"`) {
					t.Errorf("%s: notes %q", glob, c.Notes)
				}
			})
		}
	})
}

// proves W-7: a successful job whose artifacts were lost in a power cut is reported as interrupted, so it runs again.
func TestFilesLostInAPowerCut(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		var file string
		write := map[string]Handler{"write": func(_ context.Context, r *Run) (any, error) {
			d, err := r.ArtifactDir()
			file = d + "/result"
			return nil, errors.Join(err, os.WriteFile(file, []byte("42"), 0o600))
		}}
		f.fault = always("complete", refused)
		n := f.startNode(Config{Handlers: write})
		a := f.submit("a", entropy.JobSpec{Handler: "write"})
		pass(time.Second)
		f.crash(n)
		f.must(os.Truncate(file, 0))
		f.reboot(n)
		if f.wantStopped(t, a, entropy.ReasonContract); a.completion.Permanent {
			t.Errorf("%+v", a.completion)
		}
		f.awaitState(t, a, entropy.Succeeded)
	})
}
