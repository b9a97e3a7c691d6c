package submit

import (
	"context"
	"io"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// proves that clone can change every option that is part of a spec.
func TestCloneTakesEveryOption(t *testing.T) {
	outside := []string{"id", "idempotency-key", "array", "param", "params", "each-line", "replace", "max-running", "max-failures", "hold", "links", "setup-file"}
	for _, o := range options {
		if (o.take == nil) != slices.Contains(outside, o.name) {
			t.Errorf("--%s needs a take function, or a place among the options that are no part of a spec", o.name)
		}
	}
}

// proves that a field of the spec can be set with a flag, in Python and through the API. The test
// of package jobfile checks the keys of job files.
func TestEveryFieldCanBeSet(t *testing.T) {
	read := func(name string) string {
		b, err := os.ReadFile("../../../../" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	python, openapi := read("clients/python/entropy_fabric/keywords.py"), read("cluster/api/openapi.yaml")
	_, openapi, _ = strings.Cut(openapi, "\n    JobSpec:\n")
	openapi = regexp.MustCompile(`\n    \w`).Split(openapi, 2)[0]

	// These fields need no flag, because commands such as run, sbatch and retry fill them in.
	implicit := []string{"command", "array", "console", "batch", "here", "pool", "named", "git_describe", "retry_of"}
	fileOnly := []string{"any_of", "ack_timeout", "not_after"}

	var from, taken entropy.JobSpec
	fill(reflect.ValueOf(&from).Elem())
	from.Resources = entropy.Resources{entropy.ResourceCPU: entropy.Unit}
	for _, o := range options {
		if o.take != nil {
			o.take(&taken, &from)
		}
	}
	for field, value := range reflect.ValueOf(taken).Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if !strings.Contains(openapi, " "+key+":") {
			t.Errorf("JobSpec in openapi.yaml lacks %s", key)
		}
		if slices.Contains(implicit, key) {
			continue
		}
		if value.IsZero() != slices.Contains(fileOnly, key) {
			t.Errorf("%s needs a row in options, or a place among the keys that only job files have", key)
		}
		if !strings.Contains(python, "\n    "+key+": ") {
			t.Errorf("JobKeywords in keywords.py lacks %s", key)
		}
	}
}

// fill makes a value and its fields non-zero.
func fill(v reflect.Value) {
	switch {
	case !v.CanSet():
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field)
		}
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(1)
	}
}

// proves that cloning a job changes only the options given as flags, and that the resulting spec is validated.
func TestChanged(t *testing.T) {
	a := &cli.App{Now: time.Now, Stderr: io.Discard}
	old := entropy.JobSpec{Name: "old", Handler: "resize", Payload: []byte("1"), Notify: "ops", Env: map[string]string{"A": "1"}}
	for line, change := range map[string]func(*entropy.JobSpec){
		"":                  func(*entropy.JobSpec) {},
		"--name new -e B=2": func(s *entropy.JobSpec) { s.Name, s.Env = "new", map[string]string{"A": "1", "B": "2"} },
		"--payload 2":       func(s *entropy.JobSpec) { s.Payload = []byte("2") },
		"--notify-on fail":  func(s *entropy.JobSpec) { s.NotifyOn = "fail" },
		"--time 1:00:00":    func(s *entropy.JobSpec) { s.RunTimeout = entropy.Duration(time.Hour) },
		"--key k":           func(s *entropy.JobSpec) { s.ConcurrencyKey, s.Disconnect.Worker = "k", jobs.DisconnectStop },
		"--priority 101":    nil,
		"--grace -1s":       nil,
		"--lost-timeout 1m": nil,
	} {
		var f Flags
		s := pflag.NewFlagSet("", pflag.ContinueOnError)
		f.Register(s)
		if err := s.Parse(strings.Fields(line)); err != nil {
			t.Fatal(err)
		}
		sub, _, err := changed(context.Background(), a, &f, &entropy.Job{Spec: old}, nil)
		if change == nil {
			if err == nil {
				t.Errorf("%s was accepted", line)
			}
			continue
		}
		want := old
		if change(&want); err != nil || !reflect.DeepEqual(sub.Spec, want) {
			t.Errorf("%s: %v\n got %+v\nwant %+v", line, err, sub.Spec, want)
		}
	}
}

// proves that a new checkpoint interval keeps the job's signal.
func TestChangedKeepsTheCheckpointSignal(t *testing.T) {
	var f Flags
	s := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.Register(s)
	if err := s.Parse([]string{"--checkpoint", "--checkpoint-interval", "5m"}); err != nil {
		t.Fatal(err)
	}
	old := &entropy.Job{Spec: entropy.JobSpec{Command: []string{"train"}, Checkpoint: &entropy.CheckpointPolicy{Signal: "USR2"}}}
	sub, _, err := changed(t.Context(), &cli.App{Now: time.Now}, &f, old, nil)
	if err != nil || sub.Spec.Checkpoint.SignalName() != "SIGUSR2" || sub.Spec.Checkpoint.Interval.D() != 5*time.Minute {
		t.Errorf("%+v, %v", sub.Spec.Checkpoint, err)
	}
}

func TestNotifyOverridesTheScript(t *testing.T) {
	script, line := new(pflag.FlagSet), new(pflag.FlagSet)
	target := "ops"
	script.Var(onceFlag{value: &target}, "notify", "")
	line.Var(onceFlag{value: new(string)}, "notify", "")
	if err := line.Set("notify", "me"); err != nil {
		t.Fatal(err)
	}
	if err := override(script, line); err != nil || target != "me" {
		t.Errorf("%q, %v", target, err)
	}
}
