package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/examples/kill-a-worker/witness"
	"github.com/entropy-fabric/entropy/fabric"
)

// demo holds the state of one run of the demonstration.
type demo struct {
	config
	dir      string
	lab      *lab
	control  *machine
	victim   *machine
	others   []*machine
	link     *link // between the victim and the control plane
	client   *entropy.Client
	progress *progress
	witness  witness.Witness

	victimSpool string // path of the file in which the victim records its jobs and unreported results
	gate        string // the directory that makes jobs wait; see script
}

// readyWithin is how long the demo waits for the nodes to start.
const readyWithin = 3 * time.Minute

// slots is how many jobs each worker runs at once.
const slots = "6"

// minJobs is the smallest batch that fills the slots of all workers.
const minJobs = 20

// play runs the demo from start to finish.
func (d *demo) play(ctx context.Context) error {
	dirs, err := packages(ctx, d.jobs)
	if err != nil {
		return err
	}
	if len(dirs) < minJobs {
		return fmt.Errorf("-jobs must be at least %d, to keep all workers busy", minJobs)
	}
	d.progress = newProgress(os.Stdout, len(dirs))
	if err := d.startCluster(ctx); err != nil {
		return err
	}
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	go d.progress.watch(watching, d.client)

	d.progress.say("a control plane and %d workers run; submitting %d jobs, one for each package of the standard library", 1+len(d.others), len(dirs))
	ids, err := d.begin(ctx, dirs)
	if err != nil {
		return err
	}
	d.witness.Jobs, d.witness.Victim = ids, d.victim.name
	if err := d.killAndRestart(ctx); err != nil {
		return err
	}
	if err := d.progress.until(ctx, len(ids)); err != nil {
		return fmt.Errorf("%w\n%s", err, d.control.tail())
	}
	took := time.Since(d.progress.begun)
	d.progress.say("all jobs have ended; checking every artifact")
	total, err := checkJobs(ctx, d.client, ids, dirs)
	stopWatching()
	<-d.progress.stopped
	d.progress.clearLine()
	if err != nil {
		return err
	}
	if err := d.shutDown(ctx); err != nil {
		return err
	}
	return d.conclude(ctx, total, took)
}

// startCluster starts the control plane and the workers. The victim, the worker that will be killed, connects through a
// link that can be cut.
func (d *demo) startCluster(ctx context.Context) error {
	address, err := freeAddress()
	if err != nil {
		return err
	}
	d.control = d.lab.add(d.entropy, "control", func(dir string) []string {
		// Use a long lease, so that the result left on the victim's disk is still accepted after a slow restart.
		return []string{"control", "--data", dir, "--listen", address, "--lease-ttl", "10m", "--no-gossip"}
	})
	if err := d.control.start(); err != nil {
		return err
	}
	if err := d.dial(ctx, "http://"+address); err != nil {
		return err
	}
	if d.link, err = newLink(address); err != nil {
		return err
	}
	token, err := d.carryToken()
	if err != nil {
		return err
	}
	for _, name := range []string{"lab-1", "lab-2", "lab-3"} {
		server := "http://" + address
		if name == "lab-2" {
			server = d.link.url()
		}
		m := d.lab.add(d.entropy, name, func(dir string) []string {
			return []string{"worker", "--data", dir, "--name", name, "--slots", slots, "--server", server, "--token-file", token}
		})
		if err := m.start(); err != nil {
			return err
		}
		if name == "lab-2" {
			d.victim, d.victimSpool = m, spoolOf(m)
		} else {
			d.others = append(d.others, m)
		}
	}
	return d.ready(ctx, func() error {
		workers, err := d.client.Workers(ctx)
		if err == nil && len(workers) < 3 {
			err = fmt.Errorf("%d of 3 workers have registered", len(workers))
		}
		return err
	})
}

// carryToken copies the join token from the control plane's machine, as a person
// would carry it to the others.
func (d *demo) carryToken() (string, error) {
	b, err := os.ReadFile(filepath.Join(d.control.dir, fabric.WorkerTokenFile))
	if err != nil {
		return "", err
	}
	file := filepath.Join(d.dir, "join.token")
	return file, os.WriteFile(file, b, 0o600)
}

// freeAddress returns an unused loopback address. It is chosen in advance so that the control plane can restart on it.
// Its port is below those that the kernel assigns automatically, which other programs could get during the restart.
func freeAddress() (address string, err error) {
	for range 100 {
		var l net.Listener
		if l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", 10_000+rand.IntN(10_000))); err == nil {
			return l.Addr().String(), l.Close()
		}
	}
	return "", err
}

// dial waits until the control plane has written its admin token and answers requests, and sets d.client.
func (d *demo) dial(ctx context.Context, url string) error {
	return d.ready(ctx, func() error {
		token, err := os.ReadFile(filepath.Join(d.control.dir, fabric.AdminTokenFile))
		if err != nil {
			return err
		}
		d.client, err = entropy.NewClient(entropy.ClientConfig{Server: url, Token: strings.TrimSpace(string(token))})
		if err != nil {
			return err
		}
		_, err = d.client.Status(ctx)
		return err
	})
}

// ready repeats check until it succeeds, for as long as every node runs.
func (d *demo) ready(ctx context.Context, check func() error) error {
	for deadline := time.Now().Add(readyWithin); ; {
		err := check()
		if err == nil {
			return nil
		}
		for _, m := range d.lab.machines {
			if !m.running() {
				return fmt.Errorf("%s has ended: %w\n%s", m.name, m.err, m.tail())
			}
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the lab is not ready after %s: %w\n%s", readyWithin, err, d.control.tail())
		}
		if err := pause(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

// begin runs the first few jobs to completion. It then creates the gate directory and submits the other jobs, which
// wait while that directory exists; see script.
func (d *demo) begin(ctx context.Context, dirs []string) ([]entropy.JobID, error) {
	first, err := submit(ctx, d.client, dirs[:len(dirs)/16], "")
	if err != nil {
		return nil, err
	}
	if err := d.progress.until(ctx, len(first)); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, d.control.tail())
	}
	// Under root, jobs run as other users, who may be unable to enter $TMPDIR.
	if d.gate, err = os.MkdirTemp("/tmp", "entropy-demo-gate-"); err != nil {
		return nil, err
	}
	if err := os.Chmod(d.gate, 0o711); err != nil {
		return nil, err
	}
	rest, err := submit(ctx, d.client, dirs[len(first):], d.gate)
	return append(first, rest...), err
}

// killAndRestart kills a worker and then the control plane, and restarts both. It then removes the gate directory,
// which lets the waiting jobs finish.
func (d *demo) killAndRestart(ctx context.Context) error {
	if err := d.strike(ctx); err != nil {
		return err
	}
	if err := d.killControl(ctx); err != nil {
		return err
	}
	if err := d.control.start(); err != nil {
		return err
	}
	d.progress.say("the control plane is started again; in the spools of the others wait %d finished result(s)", len(d.witness.Waiting))
	d.link.reconnect()
	if err := d.victim.start(); err != nil {
		return err
	}
	d.progress.say("worker %s is started again, on the disk it left behind", d.victim.name)
	return os.RemoveAll(d.gate)
}

// shutDown stops every node cleanly, workers first so that they can deregister.
func (d *demo) shutDown(ctx context.Context) error {
	var errs []error
	for _, m := range slices.Concat(d.others, []*machine{d.victim, d.control}) {
		errs = append(errs, d.lab.stop(ctx, m))
	}
	return errors.Join(errs...)
}

// conclude prints the results and runs the prove program to verify them.
func (d *demo) conclude(ctx context.Context, total tally, took time.Duration) error {
	replayed := 0
	for _, s := range slices.Concat(d.witness.Spooled, d.witness.Waiting) {
		if !total.won[s.AssignmentID] {
			return fmt.Errorf("job %s: its result waited in a spool and was not what counted in the end", s.JobID)
		}
		replayed++
	}
	d.witness.Table = witness.Table{Succeeded: len(d.witness.Jobs), Lost: total.lost, Retried: total.retried, Replayed: replayed, Artifacts: total.artifacts}
	file := filepath.Join(d.dir, "witness.json")
	if err := d.witness.Write(file); err != nil {
		return err
	}
	t := d.witness.Table
	fmt.Printf(`
  jobs submitted                             %6d
  jobs that succeeded, each exactly once     %6d
  attempts lost with the killed worker       %6d
  jobs run again for it                      %6d
  finished results replayed from a spool     %6d
  artifacts verified by SHA-256              %6d   (%.1f MB)
  time                                       %6.1f s

`, len(d.witness.Jobs), t.Succeeded, t.Lost, t.Retried, t.Replayed, t.Artifacts, float64(total.bytes)/1e6, took.Seconds())
	prove := exec.CommandContext(ctx, d.prove, filepath.Join(d.control.dir, fabric.JournalFile), file)
	prove.Stdout, prove.Stderr = os.Stdout, os.Stderr
	if err := prove.Run(); err != nil {
		return fmt.Errorf("the journal does not prove the table: %w", err)
	}
	return nil
}
