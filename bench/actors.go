package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/job"
)

// actorRows is the default of -rows with -actors. Accounts are created as the rows need them, so the largest rows come last.
const actorRows = "1x16,16x1,16x16,16x128,1000x1,1000x16,1000x128,1000x16+50,1000x128+50,100000x1,100000x16,100000x128"

// manyCallers is the number of callers that create accounts.
const manyCallers = 128

// The contenders. The last one runs only the rows whose turns wait.
const inGo, inPython, inRestate, inThreads = "Go", "Python", "Restate", "threads"

// askRow is a workload of deposits. Each caller waits for its reply.
type askRow struct{ actors, callers, waitMS int }

// parseAskRow reads ACTORSxCALLERS or ACTORSxCALLERS+MILLISECONDS.
func parseAskRow(text string) (r askRow, _ error) {
	if _, err := fmt.Sscanf(text+"+0", "%dx%d+%d", &r.actors, &r.callers, &r.waitMS); err != nil || min(r.actors, r.callers) < 1 {
		return r, fmt.Errorf("%q is not a row of the actor benchmark, such as 1000x16 or 1000x16+50", text)
	}
	return r, nil
}

// actorContest measures the asks of Entropy's named actors and of Restate's virtual objects.
type actorContest struct {
	programs, python, only string // as the flags -actors, -python and -only
	duration               time.Duration

	entropy entropyLab
	restate restateLab
	banks   []*bank
}

// compete prints the tables, and writes them into the named file unless that is "".
func (c *actorContest) compete(ctx context.Context, rows []string, to string) error {
	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a directory for one run
	defer c.entropy.stop()
	defer c.restate.stop()
	if err := errors.Join(c.startEntropy(ctx, dir), c.startRestate(ctx, filepath.Join(dir, "restate"))); err != nil {
		return err
	}
	defer c.stopRunners(context.WithoutCancel(ctx))
	quick := "| actors | callers | Go | Python | Restate | Go ÷ Restate | Python ÷ Restate | Python ÷ Go |\n|--:|--:|--:|--:|--:|--:|--:|--:|\n"
	waiting := "| actors | callers | a turn waits | Go | Python | Python, `threads=128` | Restate |\n|--:|--:|--:|--:|--:|--:|--:|\n"
	for _, text := range rows {
		row, err := parseAskRow(text)
		if err != nil {
			return err
		}
		r, err := c.rates(ctx, text, row)
		if err != nil {
			return err
		}
		if row.waitMS > 0 {
			waiting += fmt.Sprintf("| %d | %d | %d ms | %.0f | %.0f | %.0f | %.0f |\n", row.actors, row.callers, row.waitMS,
				r[inGo], r[inPython], r[inThreads], r[inRestate])
		} else {
			quick += fmt.Sprintf("| %d | %d | %.0f | %.0f | %.0f | **%.1f** | %.1f | %.2f |\n", row.actors, row.callers,
				r[inGo], r[inPython], r[inRestate], r[inGo]/r[inRestate], r[inPython]/r[inRestate], r[inPython]/r[inGo])
		}
	}
	if c.only != "" {
		return nil // the tables would have gaps
	}
	tables := quick + "\n" + waiting + "\n"
	if fmt.Print(tables); to == "" || strings.Join(rows, ",") != actorRows {
		return nil
	}
	return insert(to, "actors", tables)
}

// stopRunners ends the runners, which would outlive their worker.
func (c *actorContest) stopRunners(ctx context.Context) {
	_, _ = shell(ctx, ".", c.entropy.env, `for j in $($E ps -q); do $E cancel $j; $E wait $j; done`) // wait fails for a canceled job
}

// rates returns each contender's asks a second in one row.
func (c *actorContest) rates(ctx context.Context, name string, row askRow) (map[string]float64, error) {
	rates := map[string]float64{}
	for _, b := range c.banks {
		if !c.runs(b.name) || b.name == inThreads && row.waitMS == 0 {
			continue
		}
		began := time.Now()
		r, err := b.measure(ctx, row, c.duration)
		if err != nil {
			return nil, fmt.Errorf("%s, %s: %w", name, b.name, err)
		}
		fmt.Fprintf(os.Stderr, "%-12s %-8s %6.0f/s %6.0f µs of CPU each (took %.0f s)\n", name, b.name, r.rate, r.all, time.Since(began).Seconds())
		rates[b.name] = r.rate
	}
	return rates, nil
}

func (c *actorContest) runs(contender string) bool {
	return c.only == "" || slices.Contains(strings.Split(c.only, ","), contender)
}

// startEntropy starts a control plane, a worker for the Python kinds, and the Go worker in ./accounts.
func (c *actorContest) startEntropy(ctx context.Context, dir string) error {
	l := &c.entropy
	l.program, l.defaultSlots = filepath.Join(c.programs, "entropy"), true
	if err := l.start(ctx, dir); err != nil {
		return err
	}
	if _, err := shell(ctx, "accounts", append(l.env, "P="+c.python), `PYTHONPATH=../../clients/python "$P" -B account.py define`); err != nil {
		return err
	}
	token, err := os.ReadFile(filepath.Join(dir, "control", "admin.token"))
	if err != nil {
		return err
	}
	client, err := entropy.NewClient(entropy.ClientConfig{Server: l.address, Token: string(token)})
	if err != nil {
		return err
	}
	for _, name := range []string{inGo, inPython, inThreads} {
		kind := job.DefineActor[int, deposit](strings.ToLower(name))
		c.banks = append(c.banks, &bank{name: name, lab: &l.servers, ask: func(ctx context.Context, account string, d deposit) (balance int, err error) {
			err = kind.Named(account).Ask(ctx, client, d, &balance) // it makes an idempotency key
			return balance, err
		}})
	}
	return l.add(ctx, dir, `$E workers | grep '^go '`, "env", "HOME="+dir, "ENTROPY_SERVER=http://"+l.address,
		"ENTROPY_WORKER_TOKEN_FILE="+filepath.Join(dir, "control", "worker.token"), filepath.Join(c.programs, "entropy-accounts"), filepath.Join(dir, "go"))
}

func (c *actorContest) startRestate(ctx context.Context, dir string) error {
	if !c.runs(inRestate) {
		return nil
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	c.banks = append(c.banks, &bank{name: inRestate, lab: &c.restate.servers, ask: c.restate.ask})
	return c.restate.start(ctx, dir, c.programs)
}
