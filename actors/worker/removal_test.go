package worker

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/actors/worker/internal/unknown"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// bareNode returns a node that has a directory of workspaces, but no supervisor.
func bareNode(t *testing.T) *Node {
	root, err := workspace.OpenRoot(t.TempDir())
	filetest.Must(t, err)
	return &Node{exec: &remote{root: root}, slots: newSlots(1), log: slog.New(slog.DiscardHandler)}
}

func workDirOf(n *Node) string { return filepath.Dir(n.exec.root.Dir("any").Path()) }

func TestOnlyExpiredIdleRestoresAreSwept(t *testing.T) {
	n := bareNode(t)
	dir, old := n.restoresDir(), time.Now().Add(-restoreKept-time.Hour)
	filetest.Write(t, dir, filetest.Tree{"expired/part": "1", "busy/part": "2", "recent/part": "3"})
	filetest.Must(t, errors.Join(os.Chtimes(dir+"/expired", old, old), os.Chtimes(dir+"/busy", old, old)))
	n.restoring.Store(entropy.JobID("busy"), nil)
	n.sweepRestores()
	filetest.Want(t, dir, filetest.Tree{"busy/part": "2", "recent/part": "3"})
	n.restoring.Delete(entropy.JobID("busy"))
	n.sweepRestores()
	filetest.Want(t, dir, filetest.Tree{"recent/part": "3"})
}

func TestOnlyExpiredIdleTemplatesAreSwept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := bareNode(t)
		all := filetest.Tree{"idle/plan": "1", "fetching/plan": "2"}
		filetest.Write(t, workDirOf(n), all)
		n.templates.use("fetching")
		_, done := n.templates.use("idle")
		done()
		pass(2 * templateTTL)
		for _, away := range []bool{true, false} { // the time without a control plane does not count
			n.away.Store(away)
			n.sweepTemplates()
			filetest.Want(t, workDirOf(n), all)
		}
		pass(2 * templateTTL)
		n.sweepTemplates()
		filetest.Want(t, workDirOf(n), filetest.Tree{"fetching/plan": "2"})
	})
}

// withdrawing is a control plane that has withdrawn every assignment.
type withdrawing struct{ service.WorkerService }

func (withdrawing) Ack(context.Context, jobs.AckRequest) ([]jobs.ItemResult, error) {
	return nil, entropy.Errorf(entropy.CodeConflict, "the attempt has ended")
}

func (withdrawing) Refuse(context.Context, jobs.RefuseRequest) ([]jobs.ItemResult, error) {
	return nil, nil
}

func TestAMemberThatDoesNotStartLosesOnlyItsOwnWorkspace(t *testing.T) {
	for name, a := range map[string]jobs.Assignment{
		"withdrawn": {JobID: "j"},
		"refused":   {JobID: "not/valid", Checkpoints: []jobs.Checkpoint{{}}, Spec: entropy.JobSpec{Checkpoint: new(entropy.CheckpointPolicy)}},
	} {
		t.Run(name, func(t *testing.T) {
			n := bareNode(t)
			n.conf.Service, a.AssignmentID, a.Members = withdrawing{}, "a", 2
			filetest.Write(t, workDirOf(n), filetest.Tree{"a/inputs/data": "fetched", "b/scratch/model": "weights"})
			n.slots.reserve([]jobs.Assignment{a})
			(&session{n: n, ctx: t.Context()}).takeMember(a)
			filetest.Want(t, workDirOf(n), filetest.Tree{"b/scratch/model": "weights"})
			if refused := n.counters.refused.Load() > 0; refused != (name == "refused") || n.slots.has("a") {
				t.Errorf("refused: %t; holds its slot: %t", refused, n.slots.has("a"))
			}
		})
	}
}

func TestAResultStaysUntilItsVerdictIsRecorded(t *testing.T) {
	n := bareNode(t)
	closed, err := spool.Open(spool.Config{Path: t.TempDir() + "/spool.log"})
	filetest.Must(t, err)
	_, err = closed.Start([]spool.Start{{JobID: "j", AssignmentID: "a"}})
	filetest.Must(t, errors.Join(err, closed.Close()))
	dir, files := workDirOf(n), filetest.Tree{"a/artifacts/model": "weights"}
	filetest.Write(t, dir, files)
	n.exec, n.handlers = nil, &handlers{spool: closed, root: n.exec.root, made: map[entropy.AssignmentID]bool{"a": true}}
	r := &result{ex: n.handlers, exit: spool.Exit{Completion: jobs.Completion{JobID: "j", AssignmentID: "a"}}}
	if again := (&session{n: n, ctx: t.Context()}).decide([]*result{r}, []jobs.Verdict{jobs.VerdictAccepted}); len(again) != 1 {
		t.Error("the result is not reported again")
	}
	filetest.Want(t, dir, files)
}

func TestTheSpoolOfACopyStaysIfItsGuardsAreUnreadable(t *testing.T) {
	state, files := t.TempDir(), filetest.Tree{"guards.json": "{", "spool.log": "results"}
	filetest.Write(t, state, files)
	if forgetJobs(state) == nil {
		t.Error("the jobs were forgotten")
	}
	filetest.Want(t, state, files)
}

// judging is a control plane that gives every completion the same verdict, and stores no files.
type judging struct {
	service.WorkerService
	verdict jobs.Verdict
}

func (j judging) Complete(context.Context, jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	return []jobs.CompletionReply{{Verdict: j.verdict}}, nil
}

func TestALostCopyStaysUnlessItWasStored(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for verdict, offeredAgain := range map[jobs.Verdict]int{jobs.VerdictNotFound: 0, jobs.VerdictAccepted: 1} {
		n := bareNode(t)
		n.conf.Service, n.unknown = judging{verdict: verdict}, unknown.New(t.TempDir())
		d := n.exec.root.Dir("a")
		filetest.Must(t, errors.Join(d.Make(), undeclared.MarkStart(d, "j")))
		filetest.Write(t, d.Path(), filetest.Tree{"scratch/log": "1", "artifacts/model": "weights"})
		filetest.Must(t, undeclared.KeepLost(d, unknown.Owner{}))
		lost := undeclared.FindLost(n.exec.root)[0]
		err := (&session{n: n, ctx: ended}).deliverLostCopy(&lost, new(changesWait))
		filetest.Want(t, lost.Files, filetest.Tree{"log": "1", "ENTROPY_ARTIFACT_DIR/model": "weights"})
		if left := undeclared.FindLost(n.exec.root); len(left) != offeredAgain {
			t.Errorf("after the verdict %s, %d copies await delivery: %v", verdict, len(left), err)
		}
	}
}
