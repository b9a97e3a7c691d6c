// Package namecases runs the table in cases.txt through a client, so that all clients agree on what a job's name means
// and on what a retried array includes.
package namecases

import (
	_ "embed" // cases.txt
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

//go:embed cases.txt
var table string

// functions are defined in the table's scripts.
const functions = `
as() { user=$1; shift; entropy --token-file $user.token "$@"; }                      # run a command as a user
number() { entropy policy set --next-job-number $1; }                                # set the next job's number
is() { entropy job $1 -o json | tr -d ' \n' | grep -q "\"state\":\"$2\""; }          # test the state of a job
running() { entropy job $1 -o json | tr -d ' \n' | grep -q "\"running\":$2"; }       # count the running members
`

// Case asks a client to apply a verb to a reference, as a user.
type Case struct {
	Server string `json:"server"`
	Token  string `json:"token"`
	Verb   string `json:"verb"`
	Ref    string `json:"ref"`
}

// Answer is what a client made of a [Case].
type Answer struct {
	Result string `json:"result"` // as described in cases.txt
	Notes  string `json:"notes"`  // any other text that the user saw
}

// Front answers cases through one client.
type Front func(Case) Answer

// Cluster is a control plane with a worker and the users of the table.
type Cluster struct {
	*testbed.Bed
	Server string
}

// Start starts a cluster.
func Start(t *testing.T) *Cluster {
	t.Helper()
	testenv.Integration(t)
	bed := testbed.New(t)
	bed.Sh("tar -xzf %q --no-same-owner && mv cp control && ln -s control/admin.token", storedData(t))
	c := &Cluster{bed, bed.Control("--no-analyzer").URL()}
	bed.Sh("for s in nightly paused; do entropy schedule delete $s || exit; done; entropy cancel --tenant default --yes") // the stored work must not run
	bed.Worker("lab-1", "--slots 4 --run-as worker")
	bed.Sh("umask 077; for u in ann:vision eve:vision bob:speech; do entropy user add ${u%%:*} --tenant ${u#*:} > ${u%%:*}.token || exit; done")
	ann, err := entropy.NewClient(entropy.ClientConfig{Server: c.Server, Token: c.Token("ann")})
	if err == nil {
		err = ann.DefineKind(t.Context(), "account", entropy.JobSpec{Command: []string{"sleep", "86400"}})
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// storedData returns the data directory that release 0.3.0 left. It has jobs that are old enough to be pruned.
func storedData(t *testing.T) string {
	t.Helper()
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(root)) + "/fabric/testdata/stored/fcf6d0ad/data.tar.gz"
}

// Token returns a user's token.
func (c *Cluster) Token(user string) string { return strings.TrimSpace(c.Read(user + ".token")) }

// Exercise runs the whole table through a client.
func (c *Cluster) Exercise(front Front) {
	c.TB.Helper()
	for i, line := range strings.Split(table, "\n") {
		switch word, script, _ := strings.Cut(line, " "); word {
		case "", "#":
		case "$":
			c.Sh("%s%s", functions, script)
		case "until":
			c.Until("%s%s", functions, script)
		default:
			cells := strings.Split(line+"|", "|")
			for k := range cells {
				cells[k] = strings.TrimSpace(cells[k])
			}
			got := front(Case{c.Server, c.Token(cells[0]), cells[1], cells[2]})
			if ok, _ := path.Match(cells[3], got.Result); !ok || !strings.Contains(got.Notes, cells[4]) {
				c.TB.Errorf("cases.txt:%d: %s\n\tgot %q, with the notes %q", i+1, line, got.Result, got.Notes)
			}
		}
	}
}

// Program starts a client in another language. It reads a [Case] from each line of its input, writes an [Answer] for
// each as a line of JSON, and exits at the end of its input.
func Program(t *testing.T, cmd *exec.Cmd) Front {
	t.Helper()
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if inErr != nil || outErr != nil {
		t.Fatal(inErr, outErr)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close() // Wait reports any problem
		if err := cmd.Wait(); err != nil {
			t.Errorf("%v: %v", cmd, err)
		}
	})
	answers := json.NewDecoder(out)
	return func(c Case) (a Answer) {
		err := json.NewEncoder(in).Encode(c)
		if err == nil {
			err = answers.Decode(&a)
		}
		if err != nil {
			t.Fatalf("%s %s: %v", c.Verb, c.Ref, err)
		}
		return a
	}
}
