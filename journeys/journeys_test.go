// Package journeys has the acceptance tests. Each file NAME.txtar does what a user does, from
// start to result, with the real binary and documented commands, as an ordinary account.
//
// The files are scripts for [testscript]. Each starts in an empty home directory that holds
// bin/entropy and the files listed at its end. Beside testscript's own commands there are:
//
//	await [PATTERN] -- COMMAND...   repeat a command until it succeeds and its stdout matches
//	capture NAME                    set $NAME to the stdout of the previous command
//	follow PREFIX [NAME=VALUE...]   run the command "entropy PREFIX..." that the previous command suggested
//	follow -later PREFIX [...]      set $HINT to that command instead, to start a server with it
//	gate NAME ADDRESS BYTES         set $NAME to the URL of a relay that holds each download after BYTES
//	gate -open NAME                 let those downloads continue
//	gate -moved NAME BYTES          check that at most BYTES have crossed the relay since the last check
//	port NAME                       set $NAME to a reserved loopback port
//	program PATH                    require an outside program
//	release COMMIT                  require bin/entropy-COMMIT; only the previous release is available
//	typed [ANSWER...] -- COMMAND... run a command at a terminal, and answer its prompts; stdout is the screen
//	quick                           put the script in the quick tier; the default is the integration tier
//	subject NAME                    put the script in a subject of the release tier
//
// $PRIVATE holds the flags that keep entropy up off the default ports and off the network.
// $STAGE/stored has the data of earlier releases from testdata/stored.
// Outside the quick tier, $STAGE/examples is examples/actors, $STAGE/python has the Python client, and $STAGE/tools has uv.
//
// The scripts in soak/ download software, and run only in the soak tier.
//
// To run one: go test ./journeys -run TestJourneys/NAME -v.
package journeys

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestJourneys(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Fatal("the journeys are running as root")
	}
	limit := 10 * time.Minute // for all scripts together
	if testenv.TierSoak.Runs() {
		limit = 25 * time.Minute
	}
	testscript.Run(t, testscript.Params{
		Dir:                 stage,
		RequireExplicitExec: true,
		Deadline:            time.Now().Add(await.Within(limit)),
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"await": awaitCommand, "capture": capture, "follow": follow, "release": release, "port": freePort,
			"program": requireProgram, "gate": gate, "typed": typed, "quick": readBySetup, "subject": readBySetup},
		Condition: func(name string) (bool, error) {
			holds, known := map[string]bool{"race": testenv.Race, "soak": testenv.TierSoak.Runs()}[name]
			if !known {
				return false, fmt.Errorf("unknown condition %q", name)
			}
			return holds, nil
		},
		Setup: func(env *testscript.Env) error {
			bin := filepath.Join(env.WorkDir, "bin")
			env.Values[testKey{}], env.Values[gatesKey{}] = env.T(), gates{}
			script, err := os.ReadFile(filepath.Join(stage, strings.TrimPrefix(filepath.Base(env.WorkDir), "script-")+".txtar"))
			if err != nil {
				return err
			}
			markTier(env.T().(testing.TB), script)
			env.Setenv("HOME", env.WorkDir)
			env.Setenv("PATH", bin+":/usr/bin:/bin")
			env.Setenv("PRIVATE", "--listen 127.0.0.1:0 --nats-listen 127.0.0.1:0 --gossip-listen 127.0.0.1:0 --no-discovery")
			env.Setenv("STAGE", stage)
			env.Setenv("HOST_PATH", os.Getenv("PATH"))
			env.Setenv("GORACE", os.Getenv("GORACE"))
			for _, name := range []string{"CONTAINERS_CONF", "DOCKER_HOST", "CONTAINERD_ADDRESS"} {
				env.Setenv(name, os.Getenv(name)) // leftovers.Run set these to keep tests away from the machine's container engines
			}
			return linkPrograms(bin)
		},
	})
}

func readBySetup(*testscript.TestScript, bool, []string) {}

// linkPrograms creates a directory with links to the staged programs, to which a script may add its own.
func linkPrograms(dir string) error {
	programs, err := os.ReadDir(filepath.Join(stage, "bin"))
	err = errors.Join(err, os.Mkdir(dir, 0o755))
	for _, p := range programs {
		err = errors.Join(err, os.Symlink(filepath.Join(stage, "bin", p.Name()), filepath.Join(dir, p.Name())))
	}
	return err
}

func awaitCommand(ts *testscript.TestScript, negated bool, args []string) {
	at := slices.Index(args, "--")
	if negated || at < 0 || at > 1 || at == len(args)-1 {
		ts.Fatalf("usage: await [PATTERN] -- COMMAND...")
	}
	pattern, err := regexp.Compile("(?m)" + strings.Join(args[:at], ""))
	ts.Check(err)
	limit := time.After(await.Within(await.Limit))
	holds := func() bool {
		return ts.Exec(args[at+1], args[at+2:]...) == nil && pattern.MatchString(ts.ReadFile("stdout"))
	}
	for began, checked := time.Now(), time.Now(); !holds(); checked = time.Now() {
		select {
		case <-time.After(await.Pause(began, checked)):
		case <-limit:
			last := strings.Fields(ts.ReadFile("stderr") + ts.ReadFile("stdout"))
			ts.Fatalf("timed out waiting for %s; it last wrote: %s", strings.Join(args, " "), strings.Join(last, " "))
		}
	}
}

func capture(ts *testscript.TestScript, negated bool, args []string) {
	if negated || len(args) != 1 {
		ts.Fatalf("usage: capture NAME")
	}
	ts.Setenv(args[0], strings.TrimSpace(ts.ReadFile("stdout")))
}

func freePort(ts *testscript.TestScript, negated bool, args []string) {
	if negated || len(args) != 1 {
		ts.Fatalf("usage: port NAME")
	}
	ts.Setenv(args[0], strconv.Itoa(testenv.FreePort(ts.Value(testKey{}).(testing.TB))))
}

func requireProgram(ts *testscript.TestScript, negated bool, args []string) {
	if negated || len(args) != 1 {
		ts.Fatalf("usage: program PATH")
	}
	testenv.Program(ts.Value(testKey{}).(testing.TB), args[0])
}

// testKey is the key of a script's testing.TB among its values.
type testKey struct{}

func release(ts *testscript.TestScript, negated bool, args []string) {
	t, ok := ts.Value(testKey{}).(testing.TB)
	if negated || len(args) != 1 || args[0] != program.PreviousCommit || !ok {
		ts.Fatalf("usage: release %s", program.PreviousCommit)
	}
	if _, err := os.Stat(filepath.Join(stage, "bin", "entropy-"+args[0])); err != nil {
		testenv.Missing(t, "%v", program.ErrNoHistory)
	}
}

// TestReadmeIsAJourney checks that readme.txtar runs each entropy command that the README shows.
func TestReadmeIsAJourney(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join(stage, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	journey, err := os.ReadFile(filepath.Join(stage, "readme.txtar"))
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`(?m)^\$ (bin/entropy [^#\n]*)`).FindAllSubmatch(readme, -1)
	if len(commands) == 0 {
		t.Fatal("the README shows no command")
	}
	for _, m := range commands {
		if command := strings.TrimSpace(string(m[1])); !strings.Contains(string(journey), "exec "+command) {
			t.Errorf("readme.txtar does not run %q", command)
		}
	}
}
