package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// evictionTime is how long a control plane can take to drop a sleeping actor from its memory.
const evictionTime = 45 * time.Second

// actorRow is a workload of deposits.
type actorRow struct {
	work               string
	accounts, messages int
}

// size returns the name and size of a round's group of accounts, and its number of messages.
func (r actorRow) size(l *bankLab, round int) (group string, accounts, messages int) {
	if messages = r.messages; l.temporal { // it is slower, and a workflow accepts at most 2,000 updates
		messages /= 4
	}
	return fmt.Sprintf("of%d-%d", r.accounts, round), min(r.accounts, messages), messages
}

// actorContest measures the cost of a message in Entropy and in Temporal.
type actorContest struct {
	programs    string // the directory that scripts/bench-actors fills
	rounds, age int

	labs [2]*bankLab // in the order above
}

// compete prints the tables, and writes them into the named file unless that is "".
func (a *actorContest) compete(ctx context.Context, to string) error {
	programs, err := filepath.Abs(a.programs)
	if err != nil {
		return err
	}
	for i, name := range []string{"entropy", "temporal"} {
		dir, err := os.MkdirTemp("", "bench")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir) //nolint:errcheck // a directory for one run
		a.labs[i] = &bankLab{dir: dir, server: filepath.Join(programs, name), accounts: filepath.Join(programs, name+"-accounts"),
			temporal: name == "temporal"}
		defer a.labs[i].stop()
		if err := a.labs[i].start(ctx); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	costs, err := a.compareCosts(ctx)
	if fmt.Println(costs); err != nil {
		return err
	}
	ages, err := a.compareAges(ctx)
	if fmt.Println(ages); err != nil || to == "" {
		return err
	}
	return insert(to, "actors", costs+"\n"+ages+"\n")
}

// compareCosts returns a table of the cost of a message.
func (a *actorContest) compareCosts(ctx context.Context) (string, error) {
	rows := []actorRow{{"16 awake actors", 16, 2560}, {"one busy actor", 1, 2560}, {"sleeping actors", 640, 640}}
	var evicted <-chan time.Time
	for side, l := range a.labs {
		for i := range a.rounds * len(rows) {
			group, accounts, _ := rows[i/a.rounds].size(l, i%a.rounds)
			if _, _, err := l.call(ctx, "open", group, accounts, accounts); err != nil {
				return "", err
			}
		}
		if _, err := l.settle(ctx); err != nil {
			return "", err
		}
		if side == 0 {
			evicted = time.After(evictionTime)
		}
	}
	table := "| CPU time of a message, and messages a second | Entropy | Temporal | Temporal's CPU time ÷ Entropy's |\n|---|--:|--:|--:|\n"
	for _, r := range rows {
		if r.accounts == r.messages {
			select {
			case <-evicted:
			case <-ctx.Done():
			}
		}
		line, err := a.compare(ctx, r)
		if table += line; err != nil {
			return table, fmt.Errorf("%s: %w", r.work, err)
		}
	}
	return table, nil
}

// compare returns a line of medians. The two systems take turns in going first.
func (a *actorContest) compare(ctx context.Context, row actorRow) (_ string, err error) {
	rounds := make([][2]round, a.rounds)
	for i := range rounds {
		for _, side := range []int{i % 2, 1 - i%2} {
			group, accounts, messages := row.size(a.labs[side], i)
			if rounds[i][side], err = a.labs[side].play(ctx, group, accounts, messages); err != nil {
				return "", err
			}
		}
		fmt.Fprintf(os.Stderr, "%-16s %6.0f %6.0f µs\n", row.work, rounds[i][0].all, rounds[i][1].all)
	}
	cpu := func(side int) float64 { return middle(rounds, func(r [2]round) float64 { return r[side].all / 1000 }) }
	cell := func(side int) string {
		return fmt.Sprintf("%.2f ms, %.0f/s", cpu(side), middle(rounds, func(r [2]round) float64 { return r[side].rate }))
	}
	return fmt.Sprintf("| %s | %s | %s | **%.1f** |\n", row.work, cell(0), cell(1), cpu(1)/cpu(0)), nil
}

// compareAges returns a table of a young and an old actor's wake time and storage.
func (a *actorContest) compareAges(ctx context.Context) (string, error) {
	l, actors := a.labs[0], []*agedActor{{group: "young", age: 100}, {group: "old", age: a.age}}
	if err := errors.Join(actors[0].grow(ctx, l), actors[1].grow(ctx, l)); err != nil {
		return "", err
	}
	for i := range 3 * a.rounds {
		if err := wakeAfterRestart(ctx, l, &agedActor{group: "ready"}, actors[i%2], actors[1-i%2]); err != nil { // the first one warms up
			return "", err
		}
	}
	table := "| an actor after | wake, until the reply | counts toward the quota |\n|---|--:|--:|\n"
	for _, x := range actors {
		table += fmt.Sprintf("| %d messages | %.1f ms | %d bytes |\n", x.age, 1000*middle(x.wakes, time.Duration.Seconds), x.bytes)
	}
	return table, nil
}

// agedActor is the only account of its group.
type agedActor struct {
	group string
	age   int // its messages, and so its balance
	bytes int64
	wakes []time.Duration
}

// grow sends the actor its messages, and notes how much they add to the tenant's storage.
func (x *agedActor) grow(ctx context.Context, l *bankLab) error {
	c, err := l.client()
	if err != nil {
		return err
	}
	defer c.CloseIdle()
	before, err1 := c.DiskUsage(ctx, "")
	_, _, err2 := l.call(ctx, "deposit", x.group, 1, x.age)
	_, err3 := l.settle(ctx)
	after, err := c.DiskUsage(ctx, "")
	x.bytes = after.Total - before.Total
	return errors.Join(err1, err2, err3, err)
}

// wakeAfterRestart times one message to each actor, which a new control plane must load from its journal.
func wakeAfterRestart(ctx context.Context, l *bankLab, actors ...*agedActor) error {
	l.stop()
	if err := l.start(ctx); err != nil {
		return err
	}
	if _, err := l.settle(ctx); err != nil {
		return err
	}
	c, err := l.client()
	if err != nil {
		return err
	}
	defer c.CloseIdle()
	for _, x := range actors {
		began := time.Now()
		r, err := c.SendNamed(ctx, jobs.NamedMessage{To: jobs.ActorName{Kind: "account", Name: x.group + "-0"},
			Body: []byte("0"), Wait: entropy.Duration(service.MaxWait)})
		if x.wakes = append(x.wakes, time.Since(began)); err != nil {
			return err
		}
		if string(r.Reply) != fmt.Sprint(x.age) {
			return fmt.Errorf("the balance is %q after %d deposits", r.Reply, x.age)
		}
	}
	return l.awaitSleep(ctx)
}
