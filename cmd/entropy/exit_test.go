package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// proves that every error code maps to the exit code that scripts rely on.
func TestExitCodeOfEveryError(t *testing.T) {
	want := map[entropy.Code]int{
		entropy.CodeInvalid: 2, entropy.CodeTooLarge: 2, entropy.CodeNotFound: 3,
		entropy.CodeUnauthorized: 4, entropy.CodeForbidden: 4,
		entropy.CodeConflict: 5, entropy.CodeSuperseded: 5, entropy.CodeStale: 5,
		entropy.CodeInternal: 1, "a code of a later release": 1,
	}
	for code, exit := range want {
		b := newBench(t)
		b.service.errs = []error{fmt.Errorf("read job: %w", entropy.Errorf(code, "it broke").WithHint("mend it"))}
		if got := b.run("job", "0198c0de-0000-7000-8000-000000000002"); got != exit {
			t.Errorf("%s: exit %d, want %d", code, got, exit)
		}
		if got, want := b.stderr.String(), "entropy: read job: it broke\n  next: mend it\n"; got != want {
			t.Errorf("%s: stderr %q, want %q", code, got, want)
		}
	}
	for _, code := range []entropy.Code{entropy.CodeUnavailable, entropy.CodeOverloaded, entropy.CodeUnknown, entropy.CodeDiskFull} {
		b := newBench(t)
		b.service.errs = []error{entropy.Errorf(code, "it is away")}
		if got := b.run("status"); got != 6 {
			t.Errorf("%s: exit %d, want 6", code, got)
		}
	}
	b := newBench(t)
	b.service.errs = []error{errors.New("no code at all")}
	if got := b.run("job", "x"); got != 1 {
		t.Errorf("a plain error: exit %d, want 1", got)
	}
}

// proves I-4, "bad input": an invalid command line exits with 2, reports the problem, and sends no request to the control plane.
func TestUsageErrors(t *testing.T) {
	for line, want := range map[string]string{
		"nonsense":                            `unknown command "nonsense"`,
		"artifacts nonsense":                  `unknown command "nonsense"`,
		"worker nonsense":                     `unknown command "nonsense"`,
		"jobs extra":                          `unexpected argument "extra"`,
		"jobs --state borked":                 `unknown state "borked"`,
		"jobs --limit 0":                      "--limit must be between 1 and 1000",
		"jobs --label x":                      `--label "x" is not of the form key=value`,
		"jobs -o xml":                         `unknown output format "xml"`,
		"job":                                 "a job ID is required",
		"submit --time 30 -- true":            "a unit is required, as in 30m",
		"submit --time 1:30 -- true":          "H:MM:SS",
		"submit --max-running 2 -- true":      "requires --array, --each-line",
		"submit --worker w --nodes 2 -- true": "needs 2 nodes",
		"logs -n -1 x":                        "--lines must not be negative",
		"logs -n 1 --tail 5 x":                "cannot be combined",
		"jobs --since 2":                      "is not a duration or a time",
		"jobs -q --json":                      "cannot be combined",
		"wait":                                "a job ID is required",
		"wait --timeout -1s x":                "--timeout is -1s",
		"logs --attempt -1 x":                 "must not be negative",
		"events --after 7":                    `"7" is not a position`,
		"events --entity x":                   `invalid --entity "x"`,
		"events --follow -o json":             "--follow cannot be used with -o json",
		"submit":                              "a command is required",
		"submit --afterward x -- x":           "unknown flag: --afterward",
		"submit --env X -- true":              `--env "X" is not of the form`,
		"submit --id .x -- true":              "--id",
		"submit --id a --idempotency-key b -- true": "cannot be combined",
		"submit --wait-timeout 3s -- true":          "--wait-timeout requires --wait",
		"submit --priority 101 -- true":             "priority 101",
		"submit --run-timeout -1s -- true":          "--run-timeout is -1s",
		"submit --not-before tomorrow -- true":      `--not-before is "tomorrow", which is not a time`,
		"submit --cwd here -- true":                 "must be an absolute path",
		"submit --disconnect maybe -- true":         "continue or stop",
		"submit --handler h --payload {":            "--payload is not valid JSON",
		"submit --handler h -- true":                "mutually exclusive",
		"submit --input /does/not/exist -- true":    "--input /does/not/exist",
		"submit --input /dev/null -- true":          "not a regular file or a directory",
		"submit --artifact ../x -- true":            "points outside the working directory",
		"submit --no-retry --max-attempts 3 -- x":   "conflicts with",
		"worker --slots 0":                          "--slots must be between 1 and 4096, not 0",
		"worker --slots 99999":                      "--slots must be between 1 and 4096, not 99999",
		"worker --name a/b":                         "worker name",
		"worker --label =x":                         "not of the form",
		"worker --log-level loud":                   "--log-level",
		"worker drain":                              "a worker's name is required",
		"worker drain a/b":                          "worker name",
		"control --listen here":                     `invalid --listen address "here"`,
		"control --lease-ttl -1s":                   "--lease-ttl is -1s",
		"up --slots -3":                             "--slots must be between 1 and 4096, not -3",
		"up --listen 7600":                          "--listen",
	} {
		b := newBench(t)
		if got := b.run(strings.Fields(line)...); got != 2 {
			t.Errorf("%s: exit %d, want 2 (%s)", line, got, b.stderr.String())
		}
		if !strings.Contains(b.stderr.String(), want) || !strings.HasPrefix(b.stderr.String(), "entropy: ") {
			t.Errorf("%s: stderr %q, want %q in it", line, b.stderr.String(), want)
		}
		if b.stdout.Len() > 0 || len(b.service.calls) > 0 {
			t.Errorf("%s: stdout %q, calls %q, want nothing", line, b.stdout.String(), b.service.calls)
		}
	}
}
