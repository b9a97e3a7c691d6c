package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// recoverTimeout bounds the wait for killed processes to exit.
const recoverTimeout = 30 * time.Second

// sweepTimeout bounds how long a supervisor's start waits for container
// runtimes.
const sweepTimeout = 15 * time.Second

// recover cleans up after a supervisor that died. It kills the runs that started since the host booted, and reports
// them. Runs from before a reboot are reported only if they left a checkpoint to upload. The others are simply dropped,
// because the control plane sees that the worker no longer lists them and treats them as lost.
func (e *Engine) recover() error {
	starts, processes := e.spool.Unfinished()
	var left []spool.Start
	var gone []spool.Decision
	for _, s := range starts {
		if s.BootID == e.bootID {
			left = append(left, s)
			continue
		}
		e.keepCopy(&s)
		if !s.Salvage || !checkpoint.At(e.root.Dir(s.AssignmentID).Path()).Salvage() {
			gone = append(gone, spool.Decision{AssignmentID: s.AssignmentID, Verdict: jobs.VerdictStop})
		} else if err := e.reportRebooted(&s); err != nil {
			return err
		}
	}
	if len(left) > 0 {
		if err := killLeft(e.spool.ID(), left, processes); err != nil {
			return err
		}
	}
	if err := errors.Join(e.recoverInterpreters(), e.spool.Decide(gone)); err != nil {
		return err
	}
	return e.endContainers(left)
}

// endContainers removes the previous supervisor's containers, and then reports its runs. An unresponsive runtime must
// not block all other work, so in that case the runs stay open and it retries in the background.
func (e *Engine) endContainers(left []spool.Start) error {
	ctx, cancel := context.WithTimeout(context.Background(), sweepTimeout)
	defer cancel()
	err := e.containers.sweep(ctx)
	if err == nil {
		return e.reportLeft(left)
	}
	e.log.Error("containers of an earlier supervisor may still be running, so its assignments stay open", slog.Any("error", err))
	e.removed.Go(func() {
		if !e.containers.sweepAssignments(left, e.closing) {
			return
		}
		if err := e.reportLeft(left); err != nil {
			e.log.Error("cannot write the results of lost assignments to the spool", slog.Any("error", err))
		}
	})
	return nil
}

// reportLeft spools results for the runs whose supervisor died. Only a job suspected of killing it counts as failed.
func (e *Engine) reportLeft(left []spool.Start) error {
	if len(left) == 0 {
		return nil
	}
	guilty := e.suspects.blame(left, time.Now(), true)
	for _, s := range left {
		e.log.Warn("an assignment lost its supervisor; its processes were killed",
			slog.String("assignment_id", string(s.AssignmentID)), slog.Bool("blamed", s.JobID == guilty))
		x := spool.Exit{Completion: jobs.Completion{JobID: s.JobID, AssignmentID: s.AssignmentID,
			Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonContract, StartedAt: s.At, FinishedAt: time.Now().UTC()}}
		c := &x.Completion
		switch n := len(left) - 1; {
		case s.JobID == guilty:
			c.Outcome, c.Reason = jobs.OutcomeFailed, entropy.ReasonWorkerError
			c.Message = "the worker's supervisor was killed, most likely by this job: no other job had just started"
			if n == 0 {
				c.Message = "the worker's supervisor was killed while only this job was running"
			}
		case guilty != "":
			c.Message = fmt.Sprintf("the worker's supervisor was killed while this job was running, most likely by job %s", guilty)
		default:
			c.Message = fmt.Sprintf("the worker's supervisor was killed while %d jobs were running, by one of them or by another process", n+1)
		}
		c.Message += "; or its disk failed before the job's end was recorded, in which case the job may have finished"
		x.Stdout, x.Stderr = e.logSizes(s.AssignmentID)
		x.Checkpoint = checkpoint.At(e.root.Dir(s.AssignmentID).Path()).Enabled()
		e.sealCheckpoint(&x)
		e.keepCopy(&s)
		if err := e.spool.Exit(x); err != nil {
			return err
		}
	}
	return e.spool.Sync(context.Background())
}

// keepCopy sets a lost run's copy of its project aside, from where the agent delivers its files.
func (e *Engine) keepCopy(s *spool.Start) {
	if err := undeclared.KeepLost(e.root.Dir(s.AssignmentID), s.Owner); err != nil {
		e.log.Error("cannot keep the files of a lost attempt", slog.String("job_id", string(s.JobID)), slog.Any("error", err))
	}
}

// salvageable reports whether a job's checkpoint may be uploaded after a reboot; see spool.Start.Salvage.
func salvageable(s *entropy.JobSpec) bool {
	return s.Checkpoint != nil && s.Nodes == nil && !s.Retry.NoRetry && s.Disconnect.Worker != jobs.DisconnectStop
}

// reportRebooted spools the end of a run that a reboot interrupted, so that its checkpoint is uploaded.
func (e *Engine) reportRebooted(s *spool.Start) error {
	x := spool.Exit{Checkpoint: true, Completion: jobs.Completion{JobID: s.JobID, AssignmentID: s.AssignmentID, StartedAt: s.At, FinishedAt: time.Now().UTC(),
		Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonContract, Message: "its host rebooted; its last checkpoint was recovered from the worker's disk"}}
	x.Stdout, x.Stderr = e.logSizes(s.AssignmentID)
	return e.spool.Exit(x)
}

// sealCheckpoint syncs a run's last checkpoint before the exit record that refers to it is written.
func (e *Engine) sealCheckpoint(x *spool.Exit) {
	if !x.Checkpoint {
		return
	}
	if err := checkpoint.At(e.root.Dir(x.ID()).Path()).Seal(); err != nil {
		x.Completion.Notes = append(x.Completion.Notes, cut("its last checkpoint could not be synced to the worker's disk: "+err.Error()))
	}
}

func (e *Engine) logSizes(id entropy.AssignmentID) (stdout, stderr int64) {
	d := e.root.Dir(id)
	size := func(stream string) int64 {
		n, _ := longlog.Log{Name: d.Log(stream)}.Size() // an unreadable log counts as empty
		return n
	}
	return size("stdout"), size("stderr")
}

// killLeft kills the processes of a dead supervisor's runs, and waits until they are gone.
func killLeft(spoolID string, starts []spool.Start, processes []*spool.Process) error {
	ids := map[entropy.AssignmentID]bool{}
	groups := map[string]bool{}
	for _, s := range starts {
		ids[s.AssignmentID] = true
		if s.Cgroup != "" {
			groups[s.Cgroup] = true
		}
	}
	end := time.Now().Add(recoverTimeout)
	for {
		left := killOnce(spoolID, ids, groups, processes)
		if left == 0 {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("cannot kill %d processes of an earlier supervisor", left)
		}
		time.Sleep(5 * time.Millisecond) // poll, because these processes are not children of this one
	}
}

// killOnce kills everything that belongs to the runs and returns how many
// processes it saw.
func killOnce(spoolID string, ids map[entropy.AssignmentID]bool, groups map[string]bool, processes []*spool.Process) (seen int) {
	for g := range groups {
		seen += killCgroups(g)
	}
	for _, p := range processes {
		if p == nil || p.StartTicks == 0 {
			continue
		}
		same := func() bool { s, ok := system.ProcessOf(p.PID); return ok && s.Started == p.StartTicks }
		if same() && !gone(p.PID) {
			seen++
			_ = unix.Kill(-p.PID, unix.SIGKILL) // the leader is alive, so the group ID has not been reused
			killIf(p.PID, same)
		}
	}
	for _, pid := range system.Processes() {
		mine := func() bool { return ids[assignmentOf(pid, spoolID)] } // a zombie has no environment
		if pid != os.Getpid() && mine() {
			seen++
			killIf(pid, mine)
		}
	}
	return seen
}

// killCgroups kills the processes in the cgroups below dir, and removes the empty cgroups. It returns how many
// processes it saw, counting at least one for a populated cgroup.
func killCgroups(dir string) (seen int) {
	list, _ := filepath.Glob(filepath.Join(dir, "*", "cgroup.events"))
	for _, events := range list {
		g, err := openCgroup(filepath.Dir(events))
		if err != nil {
			continue
		}
		if g.populated() {
			seen += max(1, len(g.pids()))
			g.kill()
		}
		g.close()
	}
	return seen
}
