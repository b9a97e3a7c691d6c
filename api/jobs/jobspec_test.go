package jobs_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// specCase is a test case that modifies a minimal valid spec.
type specCase struct {
	name string
	set  func(*jobs.JobSpec)
	want string // part of the message; "" means valid
}

func specCases() []specCase {
	at := func(h int) *time.Time { x := time.Date(2026, 1, 1, h, 0, 0, 0, time.UTC); return &x }
	sum := strings.Repeat("a1", 32)
	many := func(n int) map[string]string {
		m := make(map[string]string, n)
		for i := range n {
			m["k"+string(rune('a'+i%26))+string(rune('a'+i/26))] = "v"
		}
		return m
	}
	return append(workCases(), []specCase{
		{"a queue", func(s *jobs.JobSpec) { s.Queue = "my queue" }, "queue"},
		{"a tenant", func(s *jobs.JobSpec) { s.Tenant = "../x" }, "tenant"},
		{"priorities", func(s *jobs.JobSpec) { s.Priority = -100 }, ""},
		{"too low a priority", func(s *jobs.JobSpec) { s.Priority = -101 }, "priority -101"},
		{"too high a priority", func(s *jobs.JobSpec) { s.Priority = 101 }, "priority 101"},
		{"a label", func(s *jobs.JobSpec) { s.Labels = map[string]string{"a=b": ""} }, `labels: "a=b"`},
		{"many labels", func(s *jobs.JobSpec) { s.Labels = many(jobs.MaxLabels + 1) }, "labels has 65"},
		{"a long requirement", func(s *jobs.JobSpec) { s.Require = map[string]string{"a": strings.Repeat("v", 257)} }, `require: "a"`},
		{"disconnect", func(s *jobs.JobSpec) { s.Disconnect.Worker = "maybe" }, "disconnect.worker"},
		{"late result", func(s *jobs.JobSpec) { s.Disconnect.LateResult = "keep" }, "disconnect.late_result"},
		{"a relative cwd", func(s *jobs.JobSpec) { s.Cwd = "work" }, "cwd"},
		{"a cwd not UTF-8", func(s *jobs.JobSpec) { s.Cwd = "/\xff" }, "cwd"},
		{"an input", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "a/b", SHA256: sum, Size: 1, Mode: 0o755}} }, ""},
		{"an empty directory", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "a/b", Dir: true}} }, ""},
		{"a directory with content", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "a/b", SHA256: sum, Dir: true}} }, "empty directory"},
		{"an input outside", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "../b", SHA256: sum}} }, `"../b" contains ".."`},
		{"an absolute input", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "/b", SHA256: sum}} }, `"/b" is absolute`},
		{"an input in Latin-1", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "caf\xe9", SHA256: sum}} }, "is not valid UTF-8"},
		{"an input with a line break", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "a\nb", SHA256: sum}} }, "line break"},
		{"an unclean input", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "a//b", SHA256: sum}} }, "repeated slashes"},
		{"an input twice", func(s *jobs.JobSpec) {
			s.Inputs = []jobs.Input{{Path: "b", SHA256: sum}, {Path: "b", SHA256: sum}}
		}, "is listed twice"},
		{"a short hash", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "b", SHA256: "ab"}} }, "sha256"},
		{"an upper-case hash", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "b", SHA256: strings.ToUpper(sum)}} }, "sha256"},
		{"a setuid input", func(s *jobs.JobSpec) { s.Inputs = []jobs.Input{{Path: "b", SHA256: sum, Mode: 0o4755}} }, "mode"},
		{"many inputs", func(s *jobs.JobSpec) { s.Inputs = make([]jobs.Input, jobs.MaxInputs+1) }, "inputs, at most"},
		{"a glob", func(s *jobs.JobSpec) { s.Artifacts = []string{"out/*.txt"} }, ""},
		{"a broken glob", func(s *jobs.JobSpec) { s.Artifacts = []string{"["} }, "glob"},
		{"a glob outside", func(s *jobs.JobSpec) { s.Artifacts = []string{"../*"} }, "glob"},
		{"many globs", func(s *jobs.JobSpec) { s.Artifacts = make([]string, jobs.MaxGlobs+1) }, "globs, at most"},
		{"a negative time", func(s *jobs.JobSpec) { s.RunTimeout = -1 }, "run_timeout"},
		{"a long time", func(s *jobs.JobSpec) { s.Retry.Backoff = core.Duration(11 * 365 * 24 * time.Hour) }, "retry.backoff"},
		{"a negative grace", func(s *jobs.JobSpec) { s.Grace = -1 }, "grace"},
		{"negative attempts", func(s *jobs.JobSpec) { s.Retry.MaxAttempts = -1 }, "max_attempts"},
		{"many losses", func(s *jobs.JobSpec) { s.Retry.MaxLosses = 10_001 }, "max_losses"},
		{"no retry", func(s *jobs.JobSpec) { s.Retry = jobs.RetryPolicy{NoRetry: true, MaxAttempts: 1} }, ""},
		{"no retry, twice", func(s *jobs.JobSpec) { s.Retry = jobs.RetryPolicy{NoRetry: true, MaxAttempts: 2} }, "no_retry"},
		{"a window", func(s *jobs.JobSpec) { s.NotBefore, s.NotAfter = at(1), at(2) }, ""},
		{"an empty window", func(s *jobs.JobSpec) { s.NotBefore, s.NotAfter = at(2), at(2) }, "not_after"},
	}...)
}

func workCases() []specCase {
	return []specCase{
		{"the least", func(s *jobs.JobSpec) {}, ""},
		{"a handler", func(s *jobs.JobSpec) { s.Command, s.Handler = nil, "sum" }, ""},
		{"neither", func(s *jobs.JobSpec) { s.Command = nil }, "a command is required"},
		{"both", func(s *jobs.JobSpec) { s.Handler = "sum" }, "mutually exclusive"},
		{"an empty argv[0]", func(s *jobs.JobSpec) { s.Command = []string{""} }, "command[0] is empty"},
		{"empty arguments", func(s *jobs.JobSpec) { s.Command = []string{"x", ""} }, ""},
		{"a NUL", func(s *jobs.JobSpec) { s.Command = []string{"x", "a\x00b"} }, "command[1]"},
		{"not UTF-8", func(s *jobs.JobSpec) { s.Command = []string{"x", "\xff"} }, "command[1]"},
		{"many arguments", func(s *jobs.JobSpec) { s.Command = make([]string, jobs.MaxArgs+1); s.Command[0] = "x" }, "arguments, at most"},
		{"long arguments", func(s *jobs.JobSpec) { s.Command = []string{"x", strings.Repeat("y", jobs.MaxCommandSize)} }, "--input"},
		{"a bad handler", func(s *jobs.JobSpec) { s.Command, s.Handler = nil, "a b" }, "handler"},
		{"a large payload", func(s *jobs.JobSpec) { s.Payload = make([]byte, jobs.MaxPayload+1) }, "payload has"},
		{"a long name", func(s *jobs.JobSpec) { s.Name = strings.Repeat("n", 257) }, "name must"},
		{"memory without a unit", func(s *jobs.JobSpec) { s.Resources = jobs.Resources{"mem": jobs.Bytes(8)} }, "mem is only 8 bytes; add a unit"},
		{"GPU memory without a unit", func(s *jobs.JobSpec) { s.GPUMemory = jobs.Bytes(40) }, "gpu_mem is only 40 bytes"},
		{"env without a name", func(s *jobs.JobSpec) { s.Env = map[string]string{"": "v"} }, `env ""`},
		{"env with =", func(s *jobs.JobSpec) { s.Env = map[string]string{"a=b": "v"} }, `env "a=b"`},
		{"env with NUL", func(s *jobs.JobSpec) { s.Env = map[string]string{"a": "\x00"} }, `env "a"`},
		{"env not UTF-8", func(s *jobs.JobSpec) { s.Env = map[string]string{"a": "\xfe"} }, `env "a"`},
	}
}

// proves the bad-input rule for specs: the error describes each problem.
func TestValidate(t *testing.T) {
	for _, c := range specCases() {
		t.Run(c.name, func(t *testing.T) {
			s := jobs.JobSpec{Command: []string{"x"}}
			c.set(&s)
			err := s.Validate()
			if c.want == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if core.ErrorCode(err) != core.CodeInvalid || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v does not say %q", err, c.want)
			}
		})
	}
}

func TestValidateNamesEveryProblem(t *testing.T) {
	s := jobs.JobSpec{Priority: 1000, Cwd: "here", RunTimeout: -1, Queue: "?"}
	err := s.Validate()
	for _, want := range []string{"a command is required", "priority", "cwd", "run_timeout", "queue"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not mention %q", err, want)
		}
	}
	if strings.Contains(err.Error(), "\n") {
		t.Errorf("the message has more than one line: %q", err)
	}
}

// proves J-5: the hash depends on the spec's content, but not on the order of map keys.
func TestSpecHash(t *testing.T) {
	read := func(text string) string {
		var s jobs.JobSpec
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			t.Fatal(err)
		}
		return must(s.SpecHash())
	}
	a := read(`{"command":["x"],"env":{"A":"1","B":"2"},"run_timeout":"60s"}`)
	if b := read(`{"run_timeout":60, "env":{"B":"2","A":"1"}, "command":["x"]}`); a != b {
		t.Error("the same spec has two hashes")
	}
	if c := read(`{"command":["x"],"env":{"A":"1","B":"3"},"run_timeout":"60s"}`); a == c {
		t.Error("two specs have one hash")
	}
	s := jobs.JobSpec{Payload: json.RawMessage("{")}
	if _, err := s.SpecHash(); core.ErrorCode(err) != core.CodeInvalid {
		t.Errorf("a broken payload: %v", err)
	}
}

func TestLocalPath(t *testing.T) {
	for p, ok := range map[string]bool{"a": true, "a/b.c": true, "..a": true, "": false, ".": false, "..": false, "../a": false, "a/../b": false,
		"/a": false, "a//b": false, "a/": false, "a\x00": false, "a\nb": false, "\xff": false, strings.Repeat("a", 4097): false} {
		if jobs.LocalPath(p) != ok {
			t.Errorf("%.20q: %t", p, !ok)
		}
	}
}

func TestHugeDurationIsRefusedBySpecs(t *testing.T) {
	for _, text := range []string{"1e300", "-1e300", "9223372037", "1e18"} {
		var s jobs.JobSpec
		err := json.Unmarshal([]byte(`{"command":["x"],"run_timeout":`+text+`}`), &s)
		if err == nil {
			err = s.Validate()
		}
		if err == nil {
			t.Errorf("a run_timeout of %s seconds is accepted as %s", text, s.RunTimeout)
		}
	}
}
