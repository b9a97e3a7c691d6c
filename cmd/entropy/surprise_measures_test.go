package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

// runTable returns a CSV table in which three jobs each run on 70 nights. A row has the job's name, its start time, and
// the cells in the "good" argument. From the 41st night on, the first two jobs use the "bad" argument instead. In both,
// N is replaced by a digit, END by a normal end time, and LATE by the end of a run five times as long.
func runTable(header, good, bad string) string {
	text := header + "\n"
	for i := range 210 {
		at, cells := time.Date(2025, 3, 1+i/3, 2+i%3, 0, 0, 0, time.UTC), good
		if i >= 120 && i%3 < 2 {
			cells = bad
		}
		took := time.Duration(20+i%5) * time.Minute
		text += []string{"backup", "report", "sync"}[i%3] + "," + at.Format(time.DateTime) + "," +
			strings.NewReplacer("N", fmt.Sprint(i%5), "END", at.Add(took).Format(time.DateTime), "LATE", at.Add(5*took).Format(time.DateTime)).Replace(cells) + "\n"
	}
	return text
}

// `entropy surprise` guesses which CSV columns hold outcomes, durations and measured values. If it leaves out a column
// that looks like one of these, it must not report "no anomalies", unless a flag excluded the column.
func TestMeasureGuesses(t *testing.T) {
	for _, tt := range []struct {
		header, good, bad, flags, want string
		ok                             bool
	}{
		{"result", "OK", "FAILED", "", `case = none, entity = job, outcome = result.* 30 runs in a row.*2 similar entities.*--each names them`, true},
		{"exit_code", "0", "1", "", `outcome = exit_code.*did not end as 0`, true},
		{"duration_s", "10N", "50N", "", `duration = duration_s \(in seconds\).*slower.*still slow on .*adopted as normal \(by a user`, true},
		{"finished_at,status", "END,success", "LATE,success", "", `time = started_at, step = none.*outcome = status, duration = from started_at to finished_at.*slower`, true},
		{"finished_at,status", "END,success", "END,failed", "--time-column finished_at", `did not end well`, true},
		{"duration_s", "  10N", " 50N", "", `it took 8.\d+ min`, true},
		{"took_ns", "10N0000000", "50N0000000", "", `in nanoseconds.*it took 5(\.\d+)? s`, true},
		{"elapsed", "10N", "50N", "", `unit of elapsed is unknown.* --duration-column elapsed --duration-unit UNIT`, false},
		{"elapsed", "10N", "50N", "--duration-unit ms", `it took 50\d ms`, true},
		{"elapsed", "10N", "50N", "--duration-unit weeks", `invalid --duration-unit`, false},
		{"depth", "1N", "90N", "", `value = depth.*too high since`, true},
		{"seconds,rows", "10N,1N", "10N,90N", "", `not analyzed: rows.*inconclusive.*rows looks like a measurement`, false},
		{"seconds,rows", "10N,1N", "10N,90N", "--value-column rows", `not analyzed: seconds.*too high since`, true},
		{"seconds,rows", "10N,1N", "10N,90N", "--value-column none", `no anomalies`, true},
		{"success", "true", "false", "", `inconclusive.*success looks like an outcome`, false},
		{"success", "true", "false", "--outcome-column success", `did not end as true`, true},
		{"outcome", "ok", "failed", "--outcome-column none", `not analyzed: outcome.*no anomalies`, true},
		{"depth", "1N", "1N", "--value-column deep", `unknown field "deep"`, false},
	} {
		b := newBench(t)
		b.app.Now = func() time.Time { return time.Date(2025, 6, 1, 0, 0, 0, 0, time.UTC) }
		file := writeFile(t, "runs.csv", runTable("job,started_at,"+tt.header, tt.good, tt.bad))
		code := b.run(append([]string{"surprise", "--events", file}, strings.Fields(tt.flags)...)...)
		if out := b.stderr.String() + b.stdout.String(); (code == exitOK) != tt.ok || !regexp.MustCompile("(?s)"+tt.want).MatchString(out) {
			t.Errorf("%s %s: exit %d, want %q:\n%s", tt.header, tt.flags, code, tt.want, out)
		}
	}
}

// If a nightly job misses one run and then runs again, it is reported as resumed. The later run is not mistaken for a
// late arrival of the missing one.
func TestASkippedRunIsResumed(t *testing.T) {
	b := newBench(t)
	b.app.Now = func() time.Time { return time.Date(2025, 6, 1, 0, 0, 0, 0, time.UTC) }
	text := strings.Replace(runTable("job,time,result", "OK", "OK"), "backup,2025-05-04 02:00:00,OK\n", "", 1)
	b.run("surprise", "--events", writeFile(t, "runs.csv", text))
	if out := b.stdout.String(); !regexp.MustCompile(`resumed .*earlier runs came in that minute`).MatchString(out) {
		t.Errorf("%s%s", out, b.stderr.String())
	}
}
