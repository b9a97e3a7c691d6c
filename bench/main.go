// Command bench alternately runs Entropy and comparable systems (its peers) on the local machine, and writes tables
// and a plot. Run it with `make bench-peers`. Each peer gets a dedicated server on a private socket. The peers in the
// Go handler benchmarks are configured to be as durable as Entropy: an accepted job survives a power cut.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// peer is a job system to benchmark.
type peer interface {
	// start prepares the peer for timing, with its files under dir.
	start(ctx context.Context, dir string) error
	// run runs n jobs and returns when all are recorded as done.
	run(ctx context.Context, n int) error
	// settle waits for the background writes that the jobs caused.
	settle(ctx context.Context) error
	stop()
}

// contest is a group of rows in the results table, in which several job systems run the same jobs.
type contest struct {
	name  string
	jobs  int
	peers []entrant
}

type entrant struct {
	name string
	make func() peer
	base bool // this is the baseline for the other entrants
}

// round holds the measurements from one run of one peer.
type round struct {
	rate float64 // jobs per second until done
	all  float64 // CPU µs per job, over all processes, including the background writes after the last job
}

func main() {
	system.PaceCollector(os.Getenv) // tune the garbage collector as the entropy command does
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "supervisor":
			os.Exit(fabric.SupervisorMain(os.Args[2:]))
		case roundRole:
			os.Exit(playRound(os.Args[2], os.Args[3]))
		case workerRole:
			os.Exit(playWorker(os.Args[2], os.Args[3], os.Args[4]))
		}
	}
	jobs := flag.Int("jobs", 30_000, "no-op jobs in a round")
	programs := flag.Int("programs", 2_000, "programs in the rows true and echo, and calls in the pool rows")
	rows := flag.String("rows", "", "run only these, comma separated: everyday or any of its rows, such as true; handlers; pool; bytes; "+
		"with -actors, ACTORSxCALLERS, or ACTORSxCALLERS+MILLISECONDS for turns that wait")
	python := flag.String("python", "../bin/tools/sklearn/bin/python",
		"the `program` for -actors, or with Dask and scikit-learn for pool and bytes; readable by all accounts")
	program := flag.String("entropy", "../bin/entropy", "the `program` that the everyday rows measure")
	rounds := flag.Int("rounds", 3, "rounds of each peer; the table has the medians")
	only := flag.String("only", "", "run only peers whose name has this in it; with -actors, some of Go,Python,threads,Restate")
	to := flag.String("o", "", "write each complete table to this file, between its markers, and the plot to ../images/peers.svg")
	against := flag.String("against", "", "instead of the peers, time short jobs against the earlier release that is built in this `directory`")
	pairs := flag.Int("pairs", 40, "pairs of timings for -against; at least 20 are run")
	actors := flag.String("actors", "", "instead of the peers, measure actors with the programs that scripts/bench-actors has built in this `directory`")
	duration := flag.Duration("duration", 3*time.Second, "how long -actors times each contender in each row")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	wanted := strings.Split(cmp.Or(*rows, "everyday,handlers,pool,bytes"), ",")
	if *only != "" {
		*to = ""
	}
	var err error
	switch {
	case *actors != "":
		contest := actorContest{programs: *actors, python: *python, only: *only, duration: *duration}
		err = contest.compete(ctx, strings.Split(cmp.Or(*rows, actorRows), ","), *to)
	case *against != "":
		err = (&pairing{release: *against, program: *program, pairs: max(*pairs, 20)}).compete(ctx, *to)
	default:
		err = (&everyday{program: *program, rounds: *rounds, only: *only}).compete(ctx, everydayRows(*programs), wanted, *to)
		if err == nil && slices.Contains(wanted, handlerRows) {
			err = compete(ctx, contests(*jobs), *rounds, *only, *to)
		}
		if err == nil && slices.Contains(wanted, poolRows) && *only == "" {
			err = (&pools{program: *program, python: *python, calls: *programs, rounds: *rounds}).compete(ctx, *to)
		}
		if err == nil && slices.Contains(wanted, bytesRows) && *only == "" {
			err = compareBytes(ctx, *program, *python, *rounds, *to)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		stop()
		os.Exit(1)
	}
}

// handlerRows is the -rows value that selects the Go handler contests.
const handlerRows = "handlers"

// inProcess names the peer that a [pairing] times. Earlier releases use the same name.
const inProcess = "Entropy, in process"

func contests(jobs int) []contest {
	return []contest{
		{"no-op jobs of a Go handler", jobs, []entrant{
			{inProcess, func() peer { return &fabricPeer{} }, false},
			{"Entropy, a worker over HTTP", func() peer { return &fabricPeer{remote: true} }, false},
			{"Entropy, in process, without bus and analyzer", func() peer { return &fabricPeer{bare: true} }, false},
			{"River on PostgreSQL, InsertManyFast", func() peer { return &riverPeer{} }, true},
			{"asynq on Redis, appendfsync always", func() peer { return &asynqPeer{} }, false},
			{"four messages a job on the bus, nothing else", func() peer { return &busPeer{} }, false},
			{"two rows a job in bare SQLite, 1,000 a commit", func() peer { return &sqlitePeer{} }, false},
		}},
	}
}

// compete alternates between the peers in each round, so that a temporary slowdown of the machine affects them all.
func compete(ctx context.Context, all []contest, rounds int, only, to string) error {
	done := make(map[string][]round)
	for range rounds {
		for _, c := range all {
			for _, e := range c.peers {
				if !strings.Contains(e.name, only) {
					continue
				}
				r, err := playInChild(ctx, os.Args[0], e.name, c.jobs)
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				if err != nil {
					fmt.Fprintf(os.Stderr, "%s: %v\n", e.name, err)
					continue
				}
				fmt.Fprintf(os.Stderr, "%-48s %8.0f/s %8.0f µs\n", e.name, r.rate, r.all)
				done[c.name+e.name] = append(done[c.name+e.name], r)
			}
		}
	}
	text := table(all, done)
	fmt.Print(text)
	if to == "" {
		return nil
	}
	//nolint:gosec // a document
	return errors.Join(insert(to, handlerRows, text), os.WriteFile(filepath.Join(filepath.Dir(to), "..", "images", "peers.svg"), []byte(plot(all, done)), 0o644))
}
