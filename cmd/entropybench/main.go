// Command entropybench benchmarks Entropy on this machine and prints the results next to baselines from the same run.
// It starts real control plane and worker processes on loopback, in a temporary directory.
package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// benches lists the benchmarks in the order in which they run.
var benches = []struct {
	name string
	run  func(ctx context.Context, b *bench) error
}{
	{"inprocess", inProcess}, {"latency", latency},
	{"idle", idle}, {"queued", queued}, {"array", array}, {"import", imports}, {"actions", actions},
	{"mail", mail}, {"actors", sleepers},
}

// bench is one run of the program.
type bench struct {
	dir    string // temporary
	jobs   int
	queued int
	events int
	slots  int // slots of the worker that runs no-op jobs

	workers int // number of workers in the idle benchmark
}

func main() {
	system.PaceCollector(os.Getenv) // as the entropy command does
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "supervisor":
			os.Exit(fabric.SupervisorMain(os.Args[2:]))
		case "worker":
			os.Exit(workerMain(os.Args[2], os.Args[3], os.Args[4]))
		case "workers":
			os.Exit(workersMain(os.Args[2], os.Args[3], os.Args[4]))
		case "control":
			os.Exit(controlMain(os.Args[2]))
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "entropybench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	var b bench
	only := flag.String("only", "",
		"run these, comma separated: inprocess, latency, idle, queued, array, import, actions, mail, actors")
	flag.IntVar(&b.jobs, "jobs", 100_000, "no-op jobs per throughput run")
	flag.IntVar(&b.queued, "queued", 1_000_000, "jobs to queue")
	flag.IntVar(&b.events, "events", 1_000_000, "events to import")
	flag.IntVar(&b.slots, "slots", 2000, "no-op jobs that the worker holds at a time; a job passes four commits, and shares each with the others")
	keep := flag.String("keep", "", "leave the data below this directory; it is made")
	flag.IntVar(&b.workers, "workers", 1000, "workers that are idle")
	cpu := flag.String("cpuprofile", "", "write a CPU profile of this process here")
	allocs := flag.String("memprofile", "", "write a profile of what this process allocated here")
	flag.Parse()
	stopProfiles, err := startProfiles(*cpu, *allocs)
	if err != nil {
		return err
	}
	defer stopProfiles()
	dir, err := *keep, error(nil)
	if dir != "" {
		err = os.MkdirAll(dir, 0o700)
	} else if dir, err = os.MkdirTemp("", "entropybench"); err == nil {
		defer os.RemoveAll(dir)
	}
	if err != nil {
		return err
	}
	b.dir = dir
	fmt.Printf("%s, %d CPUs, %s\n", runtime.Version(), runtime.NumCPU(), filepath.Base(dir))
	for _, x := range benches {
		if *only != "" && !strings.Contains(","+*only+",", ","+x.name+",") {
			continue
		}
		if err := x.run(ctx, &b); err != nil {
			return fmt.Errorf("%s: %w", x.name, err)
		}
	}
	return nil
}

// noop is an empty handler, for measuring Entropy's own overhead.
func noop(context.Context, *worker.Run) (any, error) { return nil, nil }

var handlers = map[string]worker.Handler{"noop": noop}

// controlMain runs a control plane in this process and prints its URL. Environment variables name its profile files.
func controlMain(dir string) int {
	stopProfiles, err := startProfiles(os.Getenv("ENTROPYBENCH_CPUPROFILE"), os.Getenv("ENTROPYBENCH_MEMPROFILE"))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c, err := fabric.OpenControl(ctx, fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	fmt.Println(c.URL())
	running, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	context.AfterFunc(ctx, func() { stopProfiles(); end() }) // write the profiles before shutdown frees memory
	if err := c.Run(running); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// workerMain runs a worker in this process.
func workerMain(dir, server, slots string) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var n int
	fmt.Sscan(slots, &n)
	all, _ := fabric.Handlers(echo.Handle(handleEcho), sleeper.Handle(handleSleeper), parent.Handle(handleParent)) // fails only on duplicate names
	maps.Copy(all, handlers)
	w, err := fabric.OpenWorker(ctx, fabric.WorkerConfig{DataDir: filepath.Join(dir, "worker"), Server: server,
		TokenFile: filepath.Join(dir, fabric.WorkerTokenFile), Name: "bench", Slots: n, Handlers: all, StopTimeout: -1})
	if err == nil {
		err = w.Run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
