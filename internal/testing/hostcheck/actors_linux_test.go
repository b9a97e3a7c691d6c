package hostcheck

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/job"
)

// envActors makes the test binary run judgeActors or act as the actors' worker. For a worker, its value is the run
// timeout of child jobs, which lets a test simulate deploying changed code.
const envActors = "HOSTCHECK_ACTORS"

// Random trees of actors send messages, save state and sleep, while attempts fail, workers are killed or redeployed,
// and control planes fail over. Each actor's final state and children must match a replay of its recorded history.
func TestActorsKeepTheirHistory(t *testing.T) {
	testenv.Release(t, "storms")
	testenv.Root(t, "create network namespaces")
	t.Parallel()
	t.Logf("seed %d", *stormSeed)
	p := newPairLab(t, true, "")
	p.Install("hostcheck", os.Args[0])
	p.until(`entropy submit --id root --actor --handler node --max-attempts 1000 --max-losses 1000 --payload '{"Sum":%d,"Depth":3,"Open":1}'`, uint32(*stormSeed))
	for round := range testenv.Count(6, 60) {
		p.commands["work"] = fmt.Sprintf("env %s=%dh hostcheck", envActors, round+1)
		if round > 0 {
			p.kill("work")
		}
		p.up("work")
		p.until(`entropy send --ask --idempotency-key poke%d root '"poke"'`, round)
		switch round % 6 {
		case 2:
			primary, _ := p.killPrimary()
			p.note(fmt.Sprint("failover", round))
			p.up(primary)
		case 4:
			p.kill("a", "b")
			p.up("a", "b")
		}
	}
	p.until(`entropy send --idempotency-key stop root '"stop"'; entropy wait root; entropy job root | grep -E '^State +(succeeded|failed)'`)
	out := p.until("%s=judge hostcheck", envActors)
	if t.Log(out); strings.Contains(out, "WRONG") {
		t.Fail()
	}
}

// node is the input, the state and the result of an actor.
type node struct {
	Sum                      uint32 // an order-dependent checksum of the items processed
	Depth, Open, Left, Steps int
	Winner                   entropy.JobID // which of its initial children ended first; not set for the root
}

// effects lists the side effects that a step requests.
type effects struct {
	children     []node
	timer, greet bool
}

// step updates the actor's state for one item, and returns the side effects to perform. An item is "start", a message,
// or the ID of a child that has ended.
func (n *node) step(item string) (e effects) {
	n.Sum, n.Steps = crc32.Update(n.Sum, crc32.IEEETable, []byte(item)), n.Steps+1
	switch item {
	case "start", "poke":
		n.Left += 2
	case "hello":
	default:
		n.Open--
	}
	if n.Left == 0 {
		return e
	}
	n.Left--
	for range min(n.Depth, 1+int(n.Sum%2)) { // children often get identical inputs
		e.children = append(e.children, node{Sum: n.Sum % 3, Depth: n.Depth - 1})
	}
	if e.timer, e.greet = n.Sum&4 != 0, n.Sum&8 != 0; e.timer {
		n.Open++
	}
	n.Open += len(e.children)
	return e
}

var nodes = job.Define[node, node]("node", job.Actor(), job.With(func(s *job.Spec) {
	timeout, _ := time.ParseDuration(os.Getenv(envActors))
	s.RunTimeout = job.Duration(timeout)
	s.Retry = job.Retry{MaxAttempts: 1000, MaxLosses: 1000, Backoff: job.Duration(time.Millisecond), BackoffCap: job.Duration(time.Millisecond)}
}))

// act processes one item and performs its side effects. It then picks pseudo-randomly between failing, saving its
// state, sleeping and continuing. The choice varies between attempts.
func (n *node) act(ctx context.Context, item string) error {
	r, e := job.Current(ctx), n.step(item)
	calls, err := nodes.StartAll(ctx, r.Lab(), e.children)
	if err == nil && item == "start" && n.Depth < 3 {
		for first := range job.Each(ctx, r.Lab(), calls) {
			n.Winner, err = calls[first.Index].ID(), first.Err
			break
		}
	}
	if e.timer && err == nil {
		err = r.Self().Send(ctx, "timer", job.Delay(time.Millisecond))
	}
	if e.greet && r.Parent() != nil && err == nil {
		err = r.Parent().Send(ctx, "hello", job.Key(fmt.Sprint(n.Steps)))
	}
	switch luck := rand.New(rand.NewPCG(uint64(n.Sum), uint64(r.Attempt))).IntN(8); {
	case err != nil || luck == 0:
		return job.RetryAfter(errors.Join(err, errors.New("crash")), time.Millisecond)
	case luck == 1:
		return job.Save(ctx, n)
	case luck == 2 && n.Open > 0:
		return job.Sleep(ctx, n)
	}
	return nil
}

func runNode(ctx context.Context, first node) (node, error) {
	n, err := job.Load[node](ctx)
	if err == nil && n.Steps == 0 {
		n = first
		err = n.act(ctx, "start")
	}
	if err != nil || n.Open == 0 {
		return n, err
	}
	for m, err := range job.Receive[string](ctx, job.Ends, job.Idle(0)) {
		if m.Ended != "" {
			m.Body = string(m.From.ID())
		} else if m.Body == "poke" {
			err = m.Reply(ctx, n.Steps)
		}
		if err == nil {
			err = n.act(ctx, m.Body)
		}
		if err != nil || n.Open == 0 {
			return n, err
		}
	}
	return n, job.Sleep(ctx, n)
}

func runActors(role string) {
	ctx := context.Background()
	if role != "judge" {
		log.Fatal(fabric.Serve(ctx, fabric.WorkerConfig{Name: "work", DataDir: "work-data", TokenFile: "worker.token", Slots: 4}, nodes.Handle(runNode)))
	}
	if err := judgeActors(ctx); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// judgeActors checks each actor by replaying its items in journal order, without faults.
func judgeActors(ctx context.Context) error {
	c, err := job.Connect()
	if err != nil {
		return err
	}
	all, err := pages.Collect(pages.Jobs(ctx, c.Jobs, entropy.JobFilter{}))
	if err != nil {
		return err
	}
	parents, children := map[entropy.JobID]entropy.JobID{}, map[entropy.JobID][]string{}
	for _, j := range all {
		parents[j.ID], children[j.Parent()] = j.Parent(), append(children[j.Parent()], string(j.Spec.Payload))
	}
	history, counts, err := recordedOrder(ctx, c, parents)
	if err != nil {
		return err
	}
	for _, j := range slices.DeleteFunc(all, func(j *entropy.Job) bool { return !j.Spec.Actor }) {
		var want, got node
		var started []string
		err := errors.Join(json.Unmarshal(j.Spec.Payload, &want), json.Unmarshal(j.Result, &got))
		for _, item := range append([]string{"start"}, history[j.ID]...) {
			if want.Winner == "" && want.Depth < 3 && parents[entropy.JobID(item)] == j.ID {
				want.Winner = entropy.JobID(item)
			}
			for _, child := range want.step(item).children {
				b, _ := json.Marshal(child)
				started = append(started, string(b))
			}
		}
		slices.Sort(started)
		// A failover can lose the record that an actor read its last messages. Ignore the resulting note about unread
		// messages, because the actor's state proves that it read them.
		notes := slices.DeleteFunc(j.ActorNotes(), func(note string) bool { return strings.HasSuffix(note, " unread") })
		if slices.Sort(children[j.ID]); err != nil || got != want || !slices.Equal(started, children[j.ID]) || len(notes) > 0 {
			log.Printf("WRONG: %s is %s with %+v and the children %s, want %+v and %s; %q", j.ID, j.State, got, children[j.ID], want, started, notes)
		}
	}
	log.Print(counts)
	return nil
}

// recordedOrder returns the items that each actor processed, in journal order, and how many events there are of each type.
func recordedOrder(ctx context.Context, c *entropy.Client, parents map[entropy.JobID]entropy.JobID) (map[entropy.JobID][]string, map[string]int, error) {
	history, counts := map[entropy.JobID][]string{}, map[string]int{}
	for filter := (entropy.EventFilter{Limit: entropy.MaxBatch}); ; {
		page, err := c.Events(ctx, filter)
		if filter.After = page.Next; err != nil || len(page.Events) == 0 {
			return history, counts, err
		}
		for _, raw := range page.Events {
			id := entropy.JobID(strings.TrimPrefix(raw.EntityID, "job:"))
			switch counts[raw.Type]++; raw.Type {
			case entropy.JobSucceeded:
				history[parents[id]] = append(history[parents[id]], string(id))
			case jobs.JobMessageReceived:
				e, _ := jobs.DecodeJobEvent(raw)
				history[id] = append(history[id], cmp.Or(strings.Trim(string(e.Attrs.Mail.Body), `"`), "timer"))
			}
		}
	}
}
