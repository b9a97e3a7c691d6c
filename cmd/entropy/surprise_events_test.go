package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// proves E-5: files in any supported format are analyzed in process, without a control plane, and unreadable input is reported.
func TestSurpriseOfFiles(t *testing.T) {
	dir := t.TempDir()
	b := newBench(t)
	table := strings.Builder{}
	table.WriteString("timestamp,host,status,duration_ms\n")
	for i := 899; i >= 0; i-- { // the newest first, as many exports are
		took := 1000 + 10*(i%37)
		if i >= 700 {
			took *= 8
		}
		fmt.Fprintf(&table, "%s,web%d,served,%d\n", noon.Add(time.Duration(i-1000)*time.Minute).UTC().Format(time.RFC3339), i%2, took)
	}
	file := filepath.Join(dir, "requests.csv")
	if err := os.WriteFile(file, []byte(table.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	if code := b.run("surprise", "--each", "--events", file); code != 0 || !strings.Contains(b.stdout.String(), "slower") || !strings.Contains(b.stdout.String(), "host:web1") {
		t.Errorf("exit %d: %s%s", code, b.stdout.String(), b.stderr.String())
	}
	if code := b.run("surprise", "show", "host:web0", "served", "--events", file); code != 0 || !strings.Contains(b.stdout.String(), "served") {
		t.Errorf("exit %d: %s%s", code, b.stdout.String(), b.stderr.String())
	}
	if err := os.WriteFile(file, []byte("a,b\n1,2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if code := b.run("surprise", "--events", file); code != exitUsage || !strings.Contains(b.stderr.String(), "--normalize") {
		t.Errorf("exit %d: %s", code, b.stderr.String())
	}
}

// proves E-5: anomalies in a period muted by a calendar are shown only with --all, and an invalid calendar is refused.
func TestHolidays(t *testing.T) {
	dir, b := t.TempDir(), newBench(t)
	events, calendar := filepath.Join(dir, "jobs.jsonl"), filepath.Join(dir, "holidays.ics")
	var lines strings.Builder
	for d := range 60 {
		took := 600_000 + 1000*(d*7%40)
		if d == 50 {
			took *= 20
		}
		fmt.Fprintf(&lines, `{"ts":"%s","event_type":"job.done","entity_id":"job:backup","source":{"system":"cron"},"tags":{"step":"run"},"attrs":{"duration_ms":%d}}`+"\n",
			time.Date(2026, 3, 2+d, 2, 0, 0, 0, time.UTC).Format(time.RFC3339), took)
	}
	write := func(file, text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(events, lines.String())
	b.app.Now = func() time.Time { return time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC) }
	holiday := "BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\nDTSTART;VALUE=DATE:20250421\r\nSUMMARY:A day\r\n  off\r\nRRULE:FREQ=YEARLY\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"
	write(calendar, holiday)
	for args, want := range map[string]string{"": "it took 3.", " --calendar " + calendar: "no anomalies", " --all --calendar " + calendar: "it took 3."} {
		if code := b.run(strings.Fields("surprise --events " + events + args)...); code != 0 || !strings.Contains(b.stdout.String(), want) {
			t.Errorf("%s: exit %d, no %q: %s%s", args, code, want, b.stdout.String(), b.stderr.String())
		}
	}
	write(calendar, strings.Replace(holiday, "YEARLY", "SECONDLY", 1))
	if code := b.run("surprise", "--events", events, "--calendar", calendar); code != exitUsage || !strings.Contains(b.stderr.String(), "FREQ=SECONDLY") {
		t.Errorf("exit %d: %s", code, b.stderr.String())
	}
}

// proves E-8: `entropy surprise variants` lists the sequences of steps that cases (here, orders) go through. For each
// sequence it shows the share of cases, their duration, and the steps between which they wait.
func TestVariants(t *testing.T) {
	file, b := filepath.Join(t.TempDir(), "orders.csv"), newBench(t)
	table := strings.Builder{}
	table.WriteString("time,order_id,status\n")
	for i := range 100 {
		at := noon.Add(time.Duration(i-2000) * time.Hour)
		for n, status := range []string{"received", "packed", "sent"}[:3-i%4/3] {
			fmt.Fprintf(&table, "%s,%d,%s\n", at.Add(time.Duration(n*n)*time.Minute).UTC().Format(time.RFC3339), i, status)
		}
	}
	if err := os.WriteFile(file, []byte(table.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	code := b.run("surprise", "variants", "--events", file)
	for _, want := range []string{"100 cases: median duration 4 min", "received → packed", "75.0 %  75     4 min", "packed → sent (3 min)", "25.0 %  25     60 s"} {
		if code != 0 || !strings.Contains(b.stdout.String(), want) {
			t.Errorf("exit %d, no %q: %s%s", code, want, b.stdout.String(), b.stderr.String())
		}
	}
	if code := b.run("surprise", "variants"); code != exitUsage {
		t.Errorf("of nothing: exit %d", code)
	}
	s, _ := newSurpriseBench(t)
	if code := s.run("surprise", "variants", "order"); code != 0 || !strings.Contains(s.stdout.String(), "4 cases: median duration 60 min") || !strings.Contains(s.stdout.String(), "75.0 %") {
		t.Errorf("of a control plane: exit %d: %s%s", code, s.stdout.String(), s.stderr.String())
	}
	if code := s.run("surprise", "variants", "parcel"); code == 0 {
		t.Errorf("of an unknown kind: %s", s.stdout.String())
	}
}
