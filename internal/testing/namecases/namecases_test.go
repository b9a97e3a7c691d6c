package namecases

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/shell"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
)

func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// proves J-14: the CLI passes the table.
func TestNamesInTheCLI(t *testing.T) {
	t.Parallel()
	c := Start(t)
	c.Exercise(c.commandLine)
}

func (c *Cluster) commandLine(x Case) Answer {
	run := func(command, ref string) (j entropy.Job, exit int, notes string) {
		var stderr strings.Builder
		cmd := c.Command("ENTROPY_TOKEN_FILE= ENTROPY_TOKEN=" + x.Token + " entropy -o json " + command + " " + shell.Words(ref))
		cmd.Stderr = &stderr
		out, _ := cmd.Output()
		_ = json.Unmarshal(out, &j) // a command that fails prints no job
		return j, cmd.ProcessState.ExitCode(), stderr.String()
	}
	command := map[string]string{"show": "job", "state": "job", "poll": "wait --timeout 100ms"}[x.Verb]
	if command == "" {
		command = x.Verb
	}
	j, exit, notes := run(command, x.Ref)
	if exit != 0 && exit != 7 {
		return Answer{map[int]string{2: "invalid", 3: "not_found", 4: "forbidden", 5: "conflict", 8: "unfinished"}[exit], notes}
	}
	return Answer{resultOf(x.Verb, &j), notes}
}

// proves J-14: the Go client passes the table.
func TestNamesInGo(t *testing.T) {
	t.Parallel()
	Start(t).Exercise(func(x Case) Answer {
		a, err := inGo(await.Context(t, time.Minute), x)
		if err != nil {
			return Answer{string(entropy.ErrorCode(err)), err.Error()}
		}
		return a
	})
}

func inGo(ctx context.Context, x Case) (Answer, error) {
	client, err := entropy.NewClient(entropy.ClientConfig{Server: x.Server, Token: x.Token})
	if err != nil {
		return Answer{}, err
	}
	defer client.CloseIdle()
	found, err := client.ResolveJob(ctx, jobs.Ref{Text: x.Ref})
	if err != nil {
		return Answer{}, err
	}
	j, whole := found.Job, client.WithRetries()
	switch x.Verb {
	case "wait":
		if j, err = entropy.Attach(whole, j.ID).Wait(ctx); j != nil {
			err = nil // the answer has the job's state
		}
	case "poll":
		var done []*entropy.Job
		if done, err = whole.Wait(ctx, []entropy.JobID{j.ID}, 100*time.Millisecond); len(done) == 0 {
			return Answer{Result: "unfinished"}, err
		}
		j = done[0]
	case "cancel":
		j, err = entropy.Attach(whole, j.ID).Cancel(ctx)
	case "hold":
		j, err = whole.Hold(ctx, j.ID, entropy.Operation{})
	case "release":
		j, err = whole.Release(ctx, j.ID, entropy.Operation{})
	case "retry":
		j, err = whole.Retry(ctx, j.ID, entropy.Operation{})
	}
	if err != nil {
		return Answer{}, err
	}
	return Answer{resultOf(x.Verb, j), found.Note}, nil
}

// resultOf formats the job that a verb returned, as the table expects.
func resultOf(verb string, j *entropy.Job) string {
	switch verb {
	case "show":
		return string(j.ID)
	case "retry":
		return strconv.Itoa(j.Array.Count)
	case "state", "wait", "poll":
		states, held := j.Array.States, j.Array.Held
		if r := j.Array.Retries; r != nil {
			states, held = r.States, r.Held
		}
		counts := maps.Clone(states)
		counts["held"] = held
		var words []string
		for _, state := range slices.Sorted(maps.Keys(counts)) {
			if counts[state] > 0 {
				words = append(words, fmt.Sprint(state, "=", counts[state]))
			}
		}
		return strings.Join(words, " ")
	}
	return "ok"
}

// Calls take only IDs. That of a member names one run, and that of an array includes its retries.
func TestCallsTakeOnlyIDs(t *testing.T) {
	t.Parallel()
	c, ctx := Start(t), t.Context()
	c.Sh("entropy submit --id a --name grid --array 0-1 --require never=true -- true && entropy cancel a.1 && entropy retry a.1")
	client, err := entropy.NewClient(entropy.ClientConfig{Server: c.Server, Token: c.Token("admin")})
	if err != nil {
		t.Fatal(err)
	}
	for _, ref := range []entropy.JobID{"1", "grid", "grid.0", "last"} {
		_, readErr := client.Job(ctx, ref)
		_, cancelErr := client.WithRetries().Cancel(ctx, ref, entropy.Operation{})
		if entropy.ErrorCode(readErr) != entropy.CodeNotFound || entropy.ErrorCode(cancelErr) != entropy.CodeNotFound {
			t.Errorf("%s was taken for an ID: %v, %v", ref, readErr, cancelErr)
		}
	}
	if j, err := client.Job(ctx, "a.1"); err != nil || j.ID != "a.1" || j.State != entropy.Canceled {
		t.Errorf("the first run is %+v, %v", j, err)
	}
	if _, err := client.Cancel(ctx, "a", entropy.Operation{}); err != nil {
		t.Fatal(err)
	}
	if done, err := client.Wait(ctx, []entropy.JobID{"a"}, 0); err != nil || len(done) != 1 {
		t.Errorf("the array has not ended: %v, %v", done, err)
	}
	if j, err := client.Job(ctx, "a"); err != nil || j.StateWithRetries() != entropy.Canceled {
		t.Errorf("the retry was not canceled: %+v, %v", j, err)
	}
}

// proves S-1: a job's token finds only its own tree, and does not reach a retry that a user submitted outside it.
func TestJobTokensStayInTheirTree(t *testing.T) {
	t.Parallel()
	c := Start(t)
	const actor = `entropy submit --id child --name kid --array 0-1 --require never=true -- true; echo $ENTROPY_TOKEN > $0/job.token; sleep 86400`
	c.Sh("entropy submit --id stranger --name other --hold -- true && entropy submit --actor -- sh -c '%s' %q", actor, c.Dir)
	c.Until("test -s job.token")
	c.Sh("entropy cancel child && entropy retry child")
	for _, x := range [][3]string{
		{"show", "kid", "child"}, {"show", "last", "child"}, {"show", "other", "not_found"}, {"show", "4", "not_found"},
		{"cancel", "kid", "forbidden"}, {"state", "kid", "pending=2"},
	} {
		if got := c.commandLine(Case{c.Server, c.Token("job"), x[0], x[1]}); got.Result != x[2] {
			t.Errorf("%s %s: got %+v, want %s", x[0], x[1], got, x[2])
		}
	}
}
