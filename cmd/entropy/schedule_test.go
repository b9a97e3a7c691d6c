package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/entropytest"
)

// scheduleBench returns a CLI that is connected to an in-memory control plane.
func scheduleBench(t *testing.T) (*bench, *entropytest.Memory) {
	type rest struct{ cli.Client } // nests the nil Client one level deeper, so that the methods of m below take precedence
	b, m := newBench(t), entropytest.NewMemory()
	b.service.alsoPut = m
	b.service.Client = struct {
		entropy.Service
		rest
	}{Service: m}
	return b, m
}

// proves J-10, H-12: every schedule command works, and job flags mean the same as in `entropy submit`.
func TestScheduleCommands(t *testing.T) {
	b, m := scheduleBench(t)
	for _, c := range []struct {
		args []string
		want string // a substring of the output
	}{
		{[]string{"create", "nightly", "--cron", "30 2 * * *", "--zone", "Europe/Berlin", "--catch-up", "all", "--catch-up-max", "4", "--overlap", "skip",
			"--mem", "1G", "--label", "team=x", "--array", "0-3", "--hold", "--", "echo", "--cron", "{}"}, "nightly  next "},
		{[]string{"create", "poll", "--cron", "*/10 * * * *", "--handler", "h", "--payload", "{}"}, "poll  next "},
		{[]string{"ls"}, "*/10 * * * *"},
		{[]string{"show", "nightly"}, "all, at most 4"},
		{[]string{"show", "nightly"}, "echo --cron '{}'"},
		{[]string{"show", "poll"}, "handler h"},
		{[]string{"next", "nightly", "-n", "3"}, " 02:30 CE"},
		{[]string{"next", "poll", "-n", "2", "-o", "json"}, `"local": "`},
		{[]string{"pause", "nightly", "--reason", "moving house"}, "paused (moving house), next -"},
		{[]string{"ls"}, "paused (moving house)"},
		{[]string{"resume", "nightly"}, "active, next "},
		{[]string{"fire", "poll"}, "-"},
		{[]string{"delete", "poll"}, "poll  deleted"},
	} {
		code := b.run(append([]string{"schedule"}, c.args...)...)
		if out := b.stdout.String(); code != exitOK || !strings.Contains(out, c.want) {
			t.Errorf("%v: exit %d, %q %q; want %q", c.args, code, out, b.stderr.String(), c.want)
		}
	}
	all, err := m.Schedules(context.Background())
	if err != nil || len(all) != 1 {
		t.Fatal(all, err)
	}
	s := all[0]
	if s.Zone != "Europe/Berlin" || s.CatchUp != schedules.CatchUpAll || s.CatchUpMax != 4 || s.Overlap != schedules.OverlapSkip || !s.Hold ||
		s.Array == nil || s.Array.Last != 3 || s.Job.Labels["team"] != "x" || len(s.Job.Resources) != 1 || len(s.Job.Command) != 3 {
		t.Errorf("%+v", s.ScheduleSpec)
	}
}

// proves J-15: a schedule's inputs are uploaded before the schedule is created.
func TestScheduleShipsInputs(t *testing.T) {
	b, m := scheduleBench(t)
	file := filepath.Join(t.TempDir(), "data.txt")
	if err := os.WriteFile(file, []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}
	if code := b.run("schedule", "create", "s", "--cron", "@daily", "--input", file, "--", "cat"); code != exitOK {
		t.Fatal(b.stderr.String())
	}
	all, err := m.Schedules(context.Background())
	if err != nil || len(all) != 1 || len(all[0].Job.Inputs) != 1 || len(b.service.blobs) != 1 {
		t.Errorf("%+v %v, %d blobs", all, err, len(b.service.blobs))
	}
}

// proves J-10 (bad input): an invalid value is rejected before anything is sent, with a hint that shows the correct syntax.
func TestScheduleCommandsRefuse(t *testing.T) {
	for args, why := range map[string]string{
		"create": "name is required", "create --cron @daily -- echo": "name is required", "create s -- echo": "--cron is required", "create s --cron @daily": "a command is required",
		"create s x --cron @daily -- echo": "unexpected argument", "create s echo --cron @daily": "after --", "create s --cron @often -- echo": "unknown shortcut @often",
		"create s --cron @daily --id j -- echo": "cannot be used in a schedule", "create s --cron @daily --not-before 1h -- echo": "cannot be used in a schedule",
		"create s --cron @daily --zone Nowhere -- echo": "unknown time zone", "create s --cron @daily --catch-up some -- echo": "none, last or all",
		"create s --cron @daily --catch-up-max 3 -- echo": "requires catch_up all", "create s --cron @daily --catch-up all --catch-up-max -3 -- echo": "between 0 and 1000",
		"create s --cron @daily --overlap queue -- echo": "allow or skip", "create no/slash --cron @daily -- echo": "schedule name", "create s --cron @daily --array 3-1 -- echo": "ends before it begins",
		"create s --cron @daily --run-timeout -1s -- echo": "--run-timeout is -1s", "create s --cron @daily --label schedule=x -- echo": "set by the schedule",
		"show": "name is required", "next s -n 0": "between 1 and 1000", "next s -n 1001": "between 1 and 1000", "pause": "name is required", "fire one/slash/only": "schedule name", "explode s": "unknown command",
	} {
		b, _ := scheduleBench(t)
		code := b.run(append([]string{"schedule"}, strings.Fields(args)...)...)
		if err := b.stderr.String(); code != exitUsage || b.stdout.String() != "" || !strings.Contains(err, why) || b.dialed.Server != "" && strings.HasPrefix(args, "create") {
			t.Errorf("%s: exit %d, %q %q; want %q", args, code, b.stdout.String(), err, why)
		}
	}
	b, _ := scheduleBench(t)
	b.run("schedule", "create", "s", "--cron", "0 0 30 2 *", "--", "echo")
	if err := b.stderr.String(); !strings.Contains(err, "never fires") {
		t.Errorf("%q", err)
	}
	if code := b.run("schedule", "show", "s"); code != exitNotFound {
		t.Errorf("exit %d", code)
	}
}
