package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
)

const (
	badWorker = "w0"
	members   = 40
)

// member is the script of a batch's jobs. $0 is the fleet's directory and $1 the normal duration in seconds. The file
// "fault" selects the fault of the bad worker, which the script recognizes by its working directory. A file hang-INDEX
// makes one attempt hang.
const member = `read fault < "$0/fault"
case $PWD in */w0/*)
  case $fault in
    all) echo "cannot open /data: Stale file handle" >&2; exit 1;;
    third) [ $(($(od -An -N2 -tu2 /dev/urandom) % 3)) = 0 ] && exit 1;;
    slow) exec sleep $(($1 * 5));;
  esac
esac
rm "$0/hang-$ENTROPY_INDEX" 2>/dev/null && exec sleep 3600
exec sleep $1`

// fleet is a control plane with the built-in rules, plus workers with two slots each. All run as separate processes.
type fleet struct {
	dir       string
	client    *entropy.Client
	processes []*exec.Cmd
	seconds   int // normal duration of a job
}

// startFleet starts a control plane and workers in a new directory. The caller must stop the returned fleet even after
// an error.
func startFleet(ctx context.Context, binary, dir string, remedies bool, seconds int, workers ...string) (*fleet, error) {
	f := &fleet{dir: dir, seconds: seconds}
	data := filepath.Join(dir, "data")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return f, err
	}
	if err := f.setFault("none"); err != nil {
		return f, err
	}
	if err := f.spawn(binary, logName, "control", "--data", data, "--listen", "127.0.0.1:0", "--nats-listen", "127.0.0.1:0"); err != nil {
		return f, err
	}
	var url string
	err := until(ctx, time.Minute, "the control plane serves", func() (ok bool, err error) {
		address, _ := os.ReadFile(filepath.Join(data, "control.url")) // empty until the file exists
		token, _ := os.ReadFile(filepath.Join(data, "admin.token"))
		if url = strings.TrimSpace(string(address)); url != "" && len(token) > 0 {
			f.client, err = entropy.NewClient(entropy.ClientConfig{Server: url, Token: strings.TrimSpace(string(token))})
		}
		return f.client != nil, err
	})
	for _, name := range workers {
		if err == nil {
			err = f.spawn(binary, name+".log", "worker", "--data", filepath.Join(dir, name), "--name", name, "--slots", "2", "--server", url,
				"--token-file", filepath.Join(data, "worker.token"), "--run-as", "worker", "--limits", "off", "--container-runtime", "none")
		}
	}
	if err == nil && !remedies {
		_, err = f.client.SetPolicy(ctx, entropy.Policy{Remedies: entropy.RemediesSuggest}, entropy.Operation{})
	}
	if err != nil {
		return f, err
	}
	return f, until(ctx, time.Minute, "the workers have joined", func() (bool, error) {
		joined, err := f.client.Workers(ctx)
		return len(joined) == len(workers), err
	})
}

func (f *fleet) spawn(binary, logFile string, args ...string) error {
	log, err := os.Create(filepath.Join(f.dir, logFile))
	if err != nil {
		return err
	}
	defer log.Close()
	c := exec.Command(binary, append(args, "--no-gossip", "--no-discovery")...)
	c.Stdout, c.Stderr, c.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	if err := c.Start(); err != nil {
		return err
	}
	f.processes = append(f.processes, c)
	return nil
}

// stop stops the workers and then the control plane. Call reap afterward to stop the workers' supervisor processes,
// which outlive the workers.
func (f *fleet) stop() {
	for i := len(f.processes) - 1; i >= 0; i-- {
		c := f.processes[i]
		_ = c.Process.Signal(syscall.SIGTERM) // the process may have exited
		impatient := time.AfterFunc(15*time.Second, func() { _ = c.Process.Kill() })
		_ = c.Wait()
		impatient.Stop()
	}
}

func (f *fleet) setFault(fault string) error {
	next := filepath.Join(f.dir, "fault.next")
	if err := os.WriteFile(next, []byte(fault+"\n"), 0o600); err != nil {
		return err
	}
	return os.Rename(next, filepath.Join(f.dir, "fault"))
}

// batch is the result of one array.
type batch struct {
	took    time.Duration
	failed  int
	members []*entropy.Job
}

// run submits an array of 40 jobs and waits for it. A hung attempt times out after 20 times a job's normal duration.
func (f *fleet) run(ctx context.Context, restartStuck bool) (b batch, err error) {
	began := time.Now()
	spec := entropy.JobSpec{Name: "sweep", Command: []string{"sh", "-c", member, f.dir, strconv.Itoa(f.seconds)}, RestartStuck: restartStuck,
		RunTimeout: entropy.Duration(20 * time.Duration(f.seconds) * time.Second)}
	r, err := f.client.Submit(ctx, []entropy.Submission{{Spec: spec, Array: &entropy.ArraySpec{Last: members - 1}}})
	if err == nil && r[0].Error != nil {
		err = r[0].Error
	}
	var ended []*entropy.Job
	for err == nil && len(ended) == 0 {
		ended, err = f.client.Wait(ctx, []entropy.JobID{r[0].ID}, 20*time.Second)
	}
	b.took = time.Since(began)
	for i := 0; err == nil && i < members; i++ {
		var j *entropy.Job
		if j, err = f.client.Job(ctx, entropy.MemberID(r[0].ID, i)); err == nil {
			if b.members = append(b.members, j); j.State != entropy.Succeeded {
				b.failed++
			}
		}
	}
	return b, err
}

// attemptsOn counts the batches' attempts that had ended on the bad worker by the given time.
func attemptsOn(until time.Time, batches ...batch) (n int) {
	for _, b := range batches {
		for _, j := range b.members {
			for _, a := range j.Attempts {
				if a.WorkerID == badWorker && a.EndedAt != nil && !a.EndedAt.After(until) {
					n++
				}
			}
		}
	}
	return n
}

// firstAlarm returns the first alarm of the given kind, such as "failing" or "slow", about the bad worker. It returns
// nil if there is none.
func (f *fleet) firstAlarm(ctx context.Context, channel string) (*entropy.Deviation, error) {
	all, err := f.client.Deviations(ctx, entropy.DeviationFilter{Entity: "worker:" + badWorker, Channel: channel, Recent: true})
	if err != nil || len(all) == 0 {
		return nil, err
	}
	return &all[len(all)-1], nil
}

// restriction returns the restriction, such as a quarantine, that Entropy has placed on the bad worker, or nil.
func (f *fleet) restriction(ctx context.Context) (*entropy.Restriction, error) {
	workers, err := f.client.Workers(ctx)
	for i := range workers {
		if w := &workers[i]; w.ID == badWorker && len(w.Restrictions) > 0 {
			return &w.Restrictions[0], nil
		}
	}
	return nil, err
}

// repair ends the fault, and runs batches until the bad worker is back in service.
func (f *fleet) repair(ctx context.Context) (batches int, err error) {
	for err = f.setFault("none"); err == nil; batches++ {
		var r *entropy.Restriction
		if r, err = f.restriction(ctx); err != nil || r == nil {
			break
		}
		if batches == 30 {
			return batches, fmt.Errorf("the repaired worker is still %s", r.Describe(time.Now()))
		}
		_, err = f.run(ctx, false)
	}
	return batches, err
}
