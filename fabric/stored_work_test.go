package fabric_test

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves P-4 (upgrades): users continue the work that releases since 0.4.0 stored, with their tokens, files, secrets, messages,
// saved states and shipped directories.
func TestContinuesStoredWork(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	t.Run("22915cdb", func(t *testing.T) { continueStoredWork(t, "22915cdb") })
	t.Run("21996191", func(t *testing.T) {
		testenv.Program(t, "/usr/bin/python3")
		runSteps(t, continueStoredWork(t, "21996191"), storedSince050)
	})
	t.Run("0d14bba8", func(t *testing.T) {
		testenv.Program(t, "/usr/bin/python3")
		runSteps(t, continueStoredWork(t, "0d14bba8"), slices.Concat(storedSince050, storedSince060))
	})
}

var storedSince050 = []storedStep{
	// The actor's timer takes a fee of 1 if it is due, from December 2027.
	{"a named actor's state of 500", "entropy send --ask --timeout 5m account/ann 20 | sed s/519/520/", "520"},
	{"a kind, which starts new actors", "entropy send --ask --timeout 5m account/ben 7", "7"},
	{"a project's changes", "entropy fetch changes-1 -O changes >&2; cat changes/results/model.txt", "43"},
	{"an array's parameters", "entropy release grid >&2; entropy wait grid >&2; entropy logs grid.1", "rate 2"},
	{"the imports", "entropy ledger imports ls | awk 'NR > 1 { print $1, $2, $3, $4 }'", "2 orders.csv erp 2\n1 events.jsonl shop 1200"},
	{"an import's key and mapping", `printf 'order,supplier,ordered,delivered,note\n1,north,2026-12-01,2026-12-04,paid\n3,north,2026-12-03,2026-12-08,\n' >new.csv
		entropy import --source erp new.csv`, "1 accepted, 1 already imported, 0 discarded by a rule, 0 invalid"},
	{"an import's rows", `entropy ledger imports rm 2 >&2; entropy ledger events --type erp. -o jsonl | grep -o '"order":.' | cut -d: -f2`, "1\n3"},
}

var storedSince060 = []storedStep{
	{"a copy of --here, with its exported variable", "entropy release here-1 >&2; entropy wait here-1 >&2; entropy logs here-1", "plain shipped"},
	// This actor has the same timer as account/ann.
	{"a state of 30, of a kind that reuses its interpreters", "entropy send --ask --timeout 5m till/one 2 | sed s/31/32/", "32"},
	{"an array's table", "entropy jobs --array table-1 -o csv",
		"member,rate,score,state,duration,job,last_line\n0,1,0.1,succeeded,0.005,table-1.0,score=0.1\n1,2,0.2,succeeded,0.007,table-1.1,score=0.2"},
}

// storedStep is a script that uses something stored, and its expected output.
type storedStep struct{ what, script, want string }

func runSteps(t *testing.T, bed *testbed.Bed, steps []storedStep) {
	t.Helper()
	for _, step := range steps {
		if got := strings.TrimSpace(bed.Sh("set -e; %s", step.script)); got != step.want {
			t.Errorf("%s: %s printed %q, want %q", step.what, step.script, got, step.want)
		}
	}
}

// continueStoredWork uses the work that all these releases stored, and returns the running cluster.
func continueStoredWork(t *testing.T, release string) *testbed.Bed {
	bed := testbed.New(t)
	bed.Copy("testdata/stored/" + release)
	// The archive's worker is not started: its spool names cgroups and files outside the test's directory.
	bed.Sh("tar --no-same-owner -xzf data.tar.gz ./cp && mv cp control")
	control := bed.Control("--lease-ttl 5m --ledger-keep=-1s --ledger-keep-counts=-1s") // the stored events must not expire
	admin, err := entropy.NewClient(entropy.ClientConfig{Server: control.URL(), Token: bed.Read("second-admin.token")})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.CloseIdle()
	checkStoredSteps(t, admin, release)

	runSteps(t, bed, []storedStep{
		{"a search", "entropy jobs --search greet -q", "done-1"},
		{"the usage", `entropy usage --since 2026-01-01 -o json | grep -qE '"attempts": ?[1-9]'`, ""},
		{"the disk usage", "entropy files usage | grep -o ^done-1", "done-1"},
		{"an artifact", "entropy artifacts get done-1 -O got >&2; cat got/out.txt", "ALPHA\nBETA"},
		{"a saved login", `mkdir -p home/.config/entropy; umask 077
			printf '{"server":"%s","token":"%s"}' $ENTROPY_SERVER $(cat alice.token) >home/.config/entropy/login.json
			env -u ENTROPY_SERVER -u ENTROPY_TOKEN_FILE HOME=$PWD/home entropy whoami | grep -o alice | uniq`, "alice"},
	})

	bed.Sh("entropy cancel running-1 spooled-1 gpu-1")
	bed.Worker("w2", "--slots 4 --limits off --run-as worker")
	bed.Sh("entropy release actor-1 project-1 secret-1 shared-spec")
	runSteps(t, bed, []storedStep{
		{"a user's token", "entropy whoami --token-file alice.token | grep -o alice | uniq", "alice"},
		{"output", "entropy logs done-1", "ALPHA\nBETA"},
		{"an actor's saved state of 40", "entropy send --ask --timeout 5m sleeper-1 2", "42"},
		{"an unread message", "entropy wait actor-1 >&2; entropy logs actor-1", `{"n":41}`},
		{"a project and its setup", "entropy wait project-1 >&2; entropy logs project-1", "built shipped"},
		{"a secret, which the job checks", "entropy wait secret-1 >&2", ""},
		{"an array's shared spec", "entropy wait shared-spec >&2; entropy logs shared-spec.2", "kept 2"},
		{"a Slurm job's number", "entropy squeue -h -j $(cat slurm-number) -o '%j %T'", "kept PENDING"},
		{"a shipped job's results", "entropy slurm fetch $(cat shipped-number) -O fetched >&2; cat fetched/model.txt", "42"},
	})
	continueShippedJob(t, bed, admin, release)
	return bed
}

// checkStoredSteps compares the ledger's counts with the release's listing.
func checkStoredSteps(t *testing.T, c *entropy.Client, release string) {
	t.Helper()
	var listed []analysis.StepCounts
	readStored(t, release, "steps.json", &listed)
	steps, err := c.Steps(t.Context(), analysis.StepFilter{})
	if err != nil || len(listed) == 0 {
		t.Fatalf("%d steps were listed: %v", len(listed), err)
	}
	for _, was := range listed {
		// Entropy's own events may have been added since the start, but imported ones not.
		kept := func(is analysis.StepCounts) bool {
			return reflect.DeepEqual(is, was) || strings.HasSuffix(was.Entity, ":*") && is.Entity == was.Entity && is.Step == was.Step && is.N > was.N
		}
		if !slices.ContainsFunc(steps, kept) {
			t.Errorf("the ledger lacks %+v; it has %+v", was, steps)
		}
	}
}

// continueShippedJob runs a dependent of the stored shipped job. It must get the directory and that job's changes.
func continueShippedJob(t *testing.T, bed *testbed.Bed, c *entropy.Client, release string) {
	t.Helper()
	var filter entropy.JobFilter
	readStored(t, release, "shipped-number", &filter.Number)
	page, err := c.Jobs(t.Context(), filter)
	if err != nil || len(page.Jobs) != 1 {
		t.Fatalf("job %d: %+v, %v", filter.Number, page, err)
	}
	// sbatch would have to run in the original directory, so derive the spec from the stored one.
	spec := page.Jobs[0].Spec
	const script = "#!/bin/sh\n{ tools/show; cat model.txt; } >seen.txt\n"
	input := &spec.Inputs[0]
	input.SHA256, input.Size = fmt.Sprintf("%x", sha256.Sum256([]byte(script))), int64(len(script))
	if err := c.PutBlob(t.Context(), input.SHA256, input.Size, strings.NewReader(script)); err != nil {
		t.Fatal(err)
	}
	spec.Env = nil // it names the original server
	spec.After = []entropy.Dependency{{Job: page.Jobs[0].ID, Into: slurm.ResultDir(0, false)}}
	h, err := c.Spawn(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	if got := bed.Sh("entropy wait %s >&2 && entropy slurm fetch %[1]s -O next >&2 && cat next/seen.txt", h.ID()); got != "built shipped\n42\n" {
		t.Errorf("the dependent of the shipped job saw %q", got)
	}
}

// proves P-4 (upgrades): a worker's spool of an earlier release keeps a running job and a result that was not delivered.
func TestReadsStoredSpool(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"22915cdb", "21996191", "0d14bba8"} {
		t.Run(release, func(t *testing.T) { checkStoredSpool(t, release) })
	}
}

func checkStoredSpool(t *testing.T, release string) {
	s, err := spool.Open(spool.Config{Path: unpackStored(t, release, "data.tar.gz") + "/w1/worker-state/spool.log"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if running, ended := s.Counts(); running != 1 || ended != 1 {
		t.Fatalf("%d jobs are running and %d have ended, want one each", running, ended)
	}
	exits, err := s.Exits(t.Context(), 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	if c := exits[0].Completion; c.JobID != "spooled-1" || c.Outcome != "succeeded" || len(c.Artifacts) != 1 {
		t.Errorf("the result is %+v", c)
	}
}
