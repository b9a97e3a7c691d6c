package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// asks is a workload of deposits, which go to a kind's accounts in rotation. Each caller waits for its reply.
type asks struct {
	kind                        string
	accounts, callers, messages int
	overNATS                    bool
}

// askLab is a cluster with the kinds of accounts/account.py. Its callers run in this process, so their CPU time does not count.
type askLab struct {
	entropyLab
	dir     string
	client  *entropy.Client
	bus     *nats.Conn
	results *nats.Subscription

	mu             sync.Mutex
	sent, balances map[jobs.ActorName]int // the number of deposits, and the highest reply
}

func (l *askLab) start(ctx context.Context, dir, python string) error {
	l.dir, l.sent, l.balances = dir, map[jobs.ActorName]int{}, map[jobs.ActorName]int{}
	if err := l.entropyLab.start(ctx, dir); err != nil {
		return err
	}
	if _, err := shell(ctx, "accounts", append(l.env, "P="+python), `PYTHONPATH=../../clients/python "$P" -B account.py define`); err != nil {
		return err
	}
	token, err := os.ReadFile(filepath.Join(dir, "control", "admin.token"))
	if err != nil {
		return err
	}
	if l.client, err = entropy.NewClient(entropy.ClientConfig{Server: l.address, Token: string(token)}); err != nil {
		return err
	}
	producer, err := l.client.CreateToken(ctx, auth.TokenSpec{Role: core.RoleProducer, Name: "bench", Commands: []string{"send_actor:default/plain"}})
	if err != nil {
		return err
	}
	if l.bus, err = nats.Connect(l.busAddress, nats.UserInfo("bench", producer.Token)); err != nil {
		return err
	}
	l.results, err = l.bus.SubscribeSync("actions.result")
	return err
}

// addGoWorker starts a second worker, which serves only the kind "account" of the program in ./accounts.
func (l *askLab) addGoWorker(ctx context.Context, accounts string) error {
	l.env = append(l.env, "A="+accounts)
	return l.add(ctx, l.dir, `timeout 20 "$A" open ready 1 1`, "env", "HOME="+l.dir, "ENTROPY_SERVER=http://"+l.address, "BENCH_SLOTS="+strconv.Itoa(slots),
		"ENTROPY_WORKER_TOKEN_FILE="+filepath.Join(l.dir, "control", "worker.token"), accounts, "serve", filepath.Join(l.dir, "go"))
}

func (l *askLab) stop() {
	l.bus.Close()
	l.entropyLab.stop()
}

// measure returns the rate of n operations, and the cluster's CPU time for each.
func (l *askLab) measure(ctx context.Context, n int, work func() error) (round, error) {
	before, err := l.used()
	if err != nil {
		return round{}, err
	}
	began := time.Now()
	if err := work(); err != nil {
		return round{}, err
	}
	rate := float64(n) / time.Since(began).Seconds()
	after, err := l.settle(ctx, nil)
	return round{rate: rate, all: (after - before) * 1e6 / float64(n)}, err
}

// play measures a workload, after a few of its asks have started the interpreters.
func (l *askLab) play(ctx context.Context, w asks) (round, error) {
	warmUp := w
	warmUp.messages = max(w.callers, 2*slots)
	if err := l.deposit(ctx, warmUp, w.accounts-warmUp.messages); err != nil {
		return round{}, err
	}
	return l.measure(ctx, w.messages, func() error { return l.deposit(ctx, w, 0) })
}

// playFull is like play, while long jobs hold all ordinary slots and more of them wait.
func (l *askLab) playFull(ctx context.Context, w asks) (round, error) {
	env := append(l.env, "ID="+entropy.NewID(), "SLOTS="+strconv.Itoa(slots))
	_, err := shell(ctx, l.dir, env, `$E submit --id $ID --array 1-$((2 * SLOTS)) -- sleep 3600
		until [ $($E jobs -q --array $ID --state running | wc -l) = $SLOTS ]; do sleep .1; done`)
	if err != nil {
		return round{}, err
	}
	r, err := l.play(ctx, w)
	_, cancelErr := shell(context.WithoutCancel(ctx), l.dir, env, `$E cancel $ID; ! $E wait $ID`)
	return r, errors.Join(err, cancelErr)
}

// playJobs measures short ordinary jobs, after a few of them have taken the slots from idle interpreters.
func (l *askLab) playJobs(ctx context.Context, n int) (round, error) {
	run := func(n int) error {
		_, err := shell(ctx, l.dir, append(l.env, "N="+strconv.Itoa(n)), "$E submit --wait --array 1-$N -- /bin/true")
		return err
	}
	if err := run(8 * slots); err != nil {
		return round{}, err
	}
	return l.measure(ctx, n, func() error { return run(n) })
}

// deposit runs a workload from an account's number on, and then checks all balances.
func (l *askLab) deposit(ctx context.Context, w asks, first int) error {
	ctx, cancel := context.WithTimeout(ctx, waitFor)
	defer cancel()
	ask := l.askOverHTTP
	if w.overNATS {
		ask = l.askOverNATS
	}
	var callers errgroup.Group
	for caller := range w.callers {
		callers.Go(func() error {
			for i := caller; i < w.messages; i += w.callers {
				to := jobs.ActorName{Kind: w.kind, Name: strconv.Itoa((max(first, 0) + i) % w.accounts)}
				balance, err := ask(ctx, to)
				if err != nil {
					return fmt.Errorf("ask %v: %w", to, err)
				}
				l.mu.Lock()
				l.sent[to], l.balances[to] = l.sent[to]+1, max(l.balances[to], balance)
				l.mu.Unlock()
			}
			return nil
		})
	}
	if err := callers.Wait(); err != nil {
		return err
	}
	for name, sent := range l.sent {
		if l.balances[name] != sent {
			return fmt.Errorf("%v has the balance %d after %d deposits", name, l.balances[name], sent)
		}
	}
	return nil
}

func (l *askLab) askOverHTTP(ctx context.Context, to jobs.ActorName) (balance int, err error) {
	r, err := l.client.SendNamed(ctx, jobs.NamedMessage{To: to, Body: []byte("1"), Wait: entropy.Duration(service.MaxWait)})
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(r.Reply))
}

// askOverNATS serves one caller, because it takes the next result as its own.
func (l *askLab) askOverNATS(ctx context.Context, to jobs.ActorName) (balance int, err error) {
	const request = `{"event_type": "action.requested", "idempotency_key": %q,
		"attrs": {"command": "send_actor", "args": {"to": {"kind": %q, "name": %q}, "body": 1, "wait": "1m"}}}`
	answer, err := l.bus.RequestWithContext(ctx, "actions.ask", fmt.Appendf(nil, request, entropy.NewID(), to.Kind, to.Name))
	if err != nil {
		return 0, err
	}
	var action struct {
		ID string `json:"action_id"`
	}
	if json.Unmarshal(answer.Data, &action) != nil || action.ID == "" {
		return 0, fmt.Errorf("the request was refused: %s", answer.Data)
	}
	result, err := l.results.NextMsgWithContext(ctx)
	if err != nil {
		return 0, err
	}
	var event struct {
		Attrs struct{ Result struct{ Reply int } }
	}
	if json.Unmarshal(result.Data, &event) != nil || event.Attrs.Result.Reply == 0 {
		return 0, fmt.Errorf("the result has no reply: %s", result.Data)
	}
	return event.Attrs.Result.Reply, nil
}
