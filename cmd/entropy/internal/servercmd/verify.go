//go:build linux && cgo

package servercmd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/persistence"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	"github.com/entropy-fabric/entropy/persistence/journal"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// storeDir is the artifact store's directory below the data directory.
const storeDir = "store"

// verification is the output of "entropy verify".
type verification struct {
	Journal journal.Report `json:"journal"`
	Content *contentReport `json:"content"`          // nil with --journal-only
	Others  []string       `json:"others,omitempty"` // descriptions of damage to the ledger and job output
}

// contentReport is the result of verifying the artifact store.
type contentReport struct {
	Checked int      `json:"checked"` // files read and hashed
	Damaged []string `json:"damaged"` // hashes whose content has changed or cannot be read
	Missing []string `json:"missing"` // artifacts, as JOB/NAME, whose content is not stored
	Removed int      `json:"removed"` // artifacts that retention or a user deleted

	goneBefore time.Time // retention has deleted the files of jobs that ended by this time
}

func (v *verification) problems() int {
	n := int(v.Journal.ProblemCount) + len(v.Others)
	if v.Content != nil {
		n += len(v.Content.Damaged) + len(v.Content.Missing)
	}
	return n
}

const verifyLong = `Check a control plane's data directory for damage, without changing it. It verifies that:

  - the journal is intact, sealed and has no gaps
  - replaying the journal reproduces the derived tables exactly
  - every stored file matches its SHA-256 hash
  - every artifact is present, including those of failed attempts
  - the ledger, and job output older than a day or two, are intact

Stop the control plane first, unless you use --journal-only. The exit code is 1 if any
problem is found.`

func verifyCommand(a *cli.App) *cobra.Command {
	var data string
	var journalOnly, jobs bool
	c := &cobra.Command{
		Use:   "verify",
		Short: "Verify a control plane's data directory",
		Long:  verifyLong,
		Args:  cli.Argument(0, 0, ""),
	}
	cli.DataVar(c.Flags(), &data, a.DataDir(), "the control plane's data `DIR` (default: that of this host's service, or of entropy control)")
	cli.HideDefault(c.Flags(), "data")
	c.Flags().BoolVar(&journalOnly, "journal-only", false, "check only the journal; works while the control plane is running")
	c.Flags().BoolVar(&jobs, "jobs", false, "show event counts per job, for the first 10,000 jobs")
	a.Command(c, func(ctx context.Context, _ []string) error {
		v, err := verify(ctx, data, journalOnly)
		if err != nil {
			return err
		}
		if err := a.One(v, func() error { return drawVerification(a, v, jobs) }); err != nil {
			return err
		}
		if n := v.problems(); n > 0 {
			return cli.Outcome{Code: cli.ExitError, Message: fmt.Sprintf("found %s in %s", human.Count(n, "problem"), data)}
		}
		return nil
	})
	return a.OnControlData(asOwner(a, c))
}

// readArchive calls f with the events of an archive.
func readArchive(dir string, f func(entropy.Event) error) error { return journal.ReadArchive(dir, f) }

func verify(ctx context.Context, data string, journalOnly bool) (*verification, error) {
	file := filepath.Join(data, fabric.JournalFile)
	reader, err := journal.OpenReader(ctx, file) // before OpenDir, which would create a missing directory
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	v := new(verification)
	if journalOnly {
		v.Journal, err = reader.Verify(ctx, nil)
		return v, err
	}
	dir, err := persistence.OpenDir(data)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return v, v.withContent(ctx, reader, data)
}

// withContent verifies the journal and reads the whole artifact store. While replaying the journal, it checks that the
// store has the artifacts of every job and attempt.
func (v *verification) withContent(ctx context.Context, reader *journal.Reader, data string) error {
	gone, err := fabric.FilesGoneBefore(data)
	if err != nil {
		return err
	}
	store, err := artifact.Open(artifact.Config{Dir: filepath.Join(data, storeDir)})
	if err != nil {
		return err
	}
	defer store.Close()
	checked, damaged, err := store.Verify(ctx)
	if err != nil {
		return err
	}
	c := &contentReport{Checked: checked, Damaged: append([]string{}, damaged...), Missing: []string{}, goneBefore: gone}
	v.Journal, err = reader.VerifyJobs(ctx, func(j *entropy.Job) {
		c.checkArtifacts(store, j, j.Artifacts)
		c.checkChanges(store, j)
		for i := range j.Attempts {
			c.checkArtifacts(store, j, j.Attempts[i].Artifacts)
		}
	})
	slices.Sort(c.Missing)
	v.Content = c
	v.verifyLogsAndLedger(ctx, store, data)
	return cmp.Or(err, ctx.Err())
}

// verifyLogsAndLedger verifies job output and the ledger.
func (v *verification) verifyLogsAndLedger(ctx context.Context, store *artifact.Store, data string) {
	_, bad, err := store.VerifyLogs(ctx)
	for _, name := range bad {
		v.Others = append(v.Others, "output "+name+" is damaged; a backup may have an intact copy")
	}
	if err != nil {
		v.Others = append(v.Others, artifact.PackedFile+": "+err.Error()+"; a backup may have an intact copy")
	}
	if err := ledgerdb.Verify(ctx, filepath.Join(data, fabric.LedgerFile)); err != nil {
		v.Others = append(v.Others, fabric.LedgerFile+": "+err.Error()+"; restore a backup, or move the file away and import the external events again")
	}
}

// checkChanges records which blobs of a job's changes are missing from the store.
func (c *contentReport) checkChanges(store *artifact.Store, j *entropy.Job) {
	for _, d := range j.Deliveries() {
		if d.Changes == nil || d.MayHaveExpired(time.Now()) && !store.Has(d.Changes.SHA256) {
			continue
		}
		blobs, _ := tree.StoredBlobs(store, d.Changes.SHA256) // a missing or damaged manifest is reported as such
		for _, b := range append(blobs, tree.Blob{SHA256: d.Changes.SHA256}) {
			c.checkArtifacts(store, j, []entropy.Artifact{{Name: "changes " + b.SHA256, SHA256: b.SHA256}})
		}
	}
}

// checkArtifacts records which of a job's artifacts are missing from the store.
func (c *contentReport) checkArtifacts(store *artifact.Store, j *entropy.Job, files []entropy.Artifact) {
	for _, f := range files {
		switch {
		case store.Has(f.SHA256):
		case j.FilesDeletedAt != nil, j.FinishedAt != nil && !j.FinishedAt.After(c.goneBefore.Add(time.Millisecond)): // the journal indexes whole milliseconds
			c.Removed++
		default:
			c.Missing = append(c.Missing, string(j.ID)+"/"+f.Name)
		}
	}
}

// findingTable lists the event counts of each job.
func findingTable(findings []journal.JobFinding) *cli.Table {
	t := new(cli.Table)
	t.Row("JOB", "STATE", "ASSIGNED", "STARTED", "LOST", "FAILED", "RELEASED", "REATTACHED", "LATE", "EVIDENCE", "SUCCEEDED", "ENDS")
	for i := range findings {
		f := &findings[i]
		t.Row(string(f.ID), string(f.State), strconv.Itoa(f.Assigned), strconv.Itoa(f.Started),
			strconv.Itoa(f.Lost), strconv.Itoa(f.Failed), strconv.Itoa(f.Released),
			strconv.Itoa(f.Reattached), strconv.Itoa(f.Late), strconv.Itoa(f.Evidence), strconv.Itoa(f.Succeeded), strconv.Itoa(f.Terminal))
	}
	return t
}

func drawVerification(a *cli.App, v *verification, jobs bool) error {
	r := &v.Journal
	if jobs {
		if err := findingTable(r.Findings).Write(a.Stdout); err != nil {
			return err
		}
	}
	states := make(map[entropy.State]int64, len(r.States))
	for s, n := range r.States {
		states[s] = int64(n)
	}
	t := new(cli.Table)
	t.Row("Journal", fmt.Sprintf("%d events in %d batches, %d jobs (%s), %d workers", r.Events, r.Batches, r.Jobs, fleetcmd.JobCounts(states), r.Workers))
	if v.Content != nil {
		t.Row("Content", fmt.Sprintf("%d files read", v.Content.Checked))
		if n := v.Content.Removed; n > 0 {
			t.Row("Retention", fmt.Sprintf("%d artifacts of old jobs were pruned", n))
		}
	}
	for _, p := range r.Problems {
		t.Row("PROBLEM", "journal: "+p.String())
	}
	if v.Content != nil {
		for _, sum := range v.Content.Damaged {
			t.Row("PROBLEM", "content "+sum+" is damaged")
		}
		for _, name := range v.Content.Missing {
			t.Row("PROBLEM", "artifact "+name+" is not stored")
		}
		if len(v.Content.Damaged)+len(v.Content.Missing) > 0 {
			t.Row("Next", "if a backup has these files, add --repair to the next backup to put them back")
		}
	}
	for _, damage := range v.Others {
		t.Row("PROBLEM", damage)
	}
	if v.problems() == 0 {
		t.Row("Verified", "no problem found")
	}
	return t.Write(a.Stdout)
}
