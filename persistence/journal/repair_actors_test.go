package journal

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves P-4 (repair)
func TestRepairKeepsActorsEvents(t *testing.T) {
	t.Parallel()
	for _, before := range []int{0, 20} { // the actors are before the longest run, or after it
		path, s := filepath.Join(t.TempDir(), "journal.db"), spec()
		j := open(t, Config{Path: path, unsafe: true})
		others := func(from, to int) {
			for i := from; i < to; i++ {
				must(t, j, newTracker(name("other%d", i)).submit(t, spec()))
			}
		}
		others(0, before)
		s.Actor = true
		for _, id := range []string{"stateless", "intact", "mailless"} {
			k := newTracker(id)
			must(t, j, k.submit(t, s))
			must(t, j, k.change(t, jobs.ResumeActor{State: []byte("100")}))
			must(t, j, k.change(t, jobs.PutMail{Body: []byte("7")}))
		}
		others(before, 20)
		wantCode(t, j.Close(), "")
		raw(t, path, name("UPDATE event SET body='{}' WHERE seq IN (%d, %d)", before+3, before+12))
		r, err := Repair(t.Context(), path, path+".new")
		if w := r.Warnings; err != nil || !strings.Contains(w, "stateless") || !strings.Contains(w, "mailless") || strings.Contains(w, "intact") {
			t.Fatalf("%+v, %v", r, err)
		}
		j = open(t, Config{Path: path + ".new", unsafe: true})
		actor, err := j.Job(t.Context(), "intact")
		wantCode(t, err, "")
		must(t, j, (&tracker{job: actor, now: epoch0}).change(t, jobs.PutMail{Body: []byte("8")}))
		events, err1 := j.JobEvents(t.Context(), "intact", 1, 5)
		report, err2 := j.Verify(t.Context(), nil)
		if err := errors.Join(err1, err2); err != nil || !report.OK() || len(events) != 5 || events[3].Seq >= events[4].Seq {
			t.Errorf("the actor has the events %+v; %s, %v", events, report.String(), err)
		}
	}
}

func TestRepairReportsLostKeys(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal.db")
	j := open(t, Config{Path: path, unsafe: true})
	must(t, j, newTracker("a").submit(t, spec()))
	var offset int64
	wantCode(t, j.with(t.Context(), func(c *conn) (err error) {
		offset, err = c.number(t.Context(), "SELECT (rootpage-1) * page_size FROM sqlite_schema, pragma_page_size WHERE name='operation'")
		return err
	}), "")
	wantCode(t, j.Close(), "")
	content, err := os.ReadFile(path)
	wantCode(t, err, "")
	clear(content[offset : offset+100])
	wantCode(t, os.WriteFile(path, content, 0o600), "")
	if r, err := Repair(t.Context(), path, path+".new"); err != nil || !strings.Contains(r.Warnings, "keys") {
		t.Errorf("%+v, %v", r, err)
	}
}
