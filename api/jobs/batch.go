package jobs

import (
	"context"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Batch makes a job behave like a Slurm batch job: it runs in the submitter's directory, writes
// its output to files there, and gets srun and the SLURM_ environment variables.
//
// A worker that can access Dir runs the job there. Any other worker runs the job in a copy of the spec's Project, and
// keeps the files that the job writes as artifacts. If the spec has no Project, the job waits for a worker that can. The
// spec's command is the name of the script, which is one of the job's inputs.
type Batch struct {
	Dir  Directory `json:"dir"`
	Copy bool      `json:"copy,omitempty"` // run in a copy even on a worker that sees Dir

	User   string `json:"user,omitempty"`   // the submitter's login name, for display and %u
	Script string `json:"script,omitempty"` // where the script was on the submitter's host, for display

	Input  string `json:"input,omitempty"`  // file name pattern for standard input; "" means none
	Output string `json:"output"`           // file name pattern for standard output, as in slurm-%j.out
	Error  string `json:"error,omitempty"`  // likewise for standard error; "" means the same file
	Append bool   `json:"append,omitempty"` // do not truncate these files when the job starts

	Signal       string        `json:"signal,omitempty"` // sent when SignalBefore remains until the run timeout
	SignalBefore core.Duration `json:"signal_before,omitzero"`
	SignalShell  bool          `json:"signal_shell,omitempty"` // send Signal to the script instead of srun's tasks

	// Variables are the SLURM_ variables that are known at submission. The worker adds the others.
	Variables map[string]string `json:"variables,omitempty"`
	Exclude   []core.WorkerID   `json:"exclude,omitempty"` // workers that must not run the job
	Comment   string            `json:"comment,omitempty"`
}

// Directory identifies a directory, so that another host can tell it from one with the same path.
type Directory struct {
	Path string `json:"path"` // absolute

	// Inode is 0 if any directory with this path will do. The remaining fields are then unused.
	Inode   uint64 `json:"inode,omitempty,string"`
	Device  uint64 `json:"device,omitempty,string"`
	BootID  string `json:"boot_id,omitempty"`     // boot ID of the kernel in which Device is valid
	Host    string `json:"host,omitempty"`        // identifies the machine across reboots
	Born    int64  `json:"born,omitempty,string"` // creation time in Unix nanoseconds; 0 if unknown
	Network bool   `json:"network,omitempty"`     // it is on a network file system
}

const (
	maxBatchText     = 4096 // bytes of a path, a comment or a variable
	maxBatchExcluded = 10_000
)

func batchText(s string) bool {
	return len(s) <= maxBatchText && utf8.ValidString(s) && strings.IndexByte(s, 0) < 0
}

// Validate returns a [core.Error] if d is invalid.
func (d *Directory) Validate() error {
	if !path.IsAbs(d.Path) || !batchText(d.Path) || !batchText(d.BootID) || !batchText(d.Host) {
		return core.Errorf(core.CodeInvalid, "the directory %q must be an absolute path in UTF-8", plain.Cut(d.Path))
	}
	return nil
}

func (s *JobSpec) validateBatch(bad plain.Report) {
	b := s.Batch
	if b == nil {
		return
	}
	if err := b.Dir.Validate(); err != nil {
		bad("batch: %w", err)
	}
	switch {
	case s.Handler != "" || s.Image != "" || s.Cwd != "":
		bad("batch cannot be combined with handler, image or cwd")
	case len(s.Command) == 0 || !slices.ContainsFunc(s.Inputs, func(in Input) bool { return "./"+in.Path == s.Command[0] }):
		bad("the command of a batch job must be one of its inputs, as ./NAME")
	case b.Copy && s.Project == nil:
		bad("batch.copy needs a project")
	case b.Output == "" || slices.ContainsFunc([]string{b.Input, b.Output, b.Error, b.User, b.Script, b.Comment}, func(s string) bool { return !batchText(s) }):
		bad("batch needs an output file, and its texts must be UTF-8 of at most %d bytes", maxBatchText)
	case len(b.Variables) > MaxLabels || len(b.Exclude) > maxBatchExcluded:
		bad("batch allows at most %d variables and %d excluded workers", MaxLabels, maxBatchExcluded)
	case b.SignalBefore < 0:
		bad("batch.signal_before must not be negative")
	}
	if _, err := ParseSignal(b.Signal); b.Signal != "" && err != nil {
		bad("batch: %w", err)
	}
	for name, value := range b.Variables {
		if !strings.HasPrefix(name, "SLURM_") || strings.Contains(name, "=") || !batchText(name) || !batchText(value) {
			bad("batch.variables: %q is not a valid SLURM_ variable", plain.Cut(name))
		}
	}
	for _, w := range b.Exclude {
		s.validateID(bad, "excluded worker", string(w))
	}
}

// EndedRuns returns the number of ended attempts that may have started, and the last of them. A job's record keeps only
// [MaxAttemptsKept] attempts. Dropped attempts are assumed to have started if they precede the last ACKed one.
func (j *Job) EndedRuns() (n int, last *Attempt) {
	for i := range j.Attempts {
		t := &j.Attempts[i]
		if t.StartedAt != nil && t.End != "" || t.lostGrant() {
			n, last = n+1, t
		}
		if t.AssignmentID == j.LastAcked {
			n += t.Number - 1 - i
		}
	}
	return n, last
}

// BatchService prepares the submission of a job with [Batch]. A Client and the control plane
// implement it.
type BatchService interface {
	// ProbeDirectory asks the workers that could take a job whether it can run in a directory.
	ProbeDirectory(ctx context.Context, p DirectoryProbe) (DirectoryReport, error)
}

// DirectoryProbe asks whether a job can run in a directory.
type DirectoryProbe struct {
	Dir Directory `json:"dir"`
	// Needs has the job's requirements: its labels, resources and GPUs.
	Needs   []Need          `json:"needs,omitempty"`
	Nodes   int             `json:"nodes,omitempty"` // how many workers the job needs; 0 means 1
	Exclude []core.WorkerID `json:"exclude,omitempty"`
	// Submitter is set by the control plane; see [Assignment].
	Submitter string `json:"submitter,omitempty"`
	// Account is set by the control plane; see [Assignment].
	Account *Account `json:"account,omitempty"`
	// Parents is set by the control plane; see [Here].
	Parents string `json:"parents,omitempty"`
}

// DirectoryReport is the answer to a [DirectoryProbe].
type DirectoryReport struct {
	Workers   []DirectoryAccess `json:"workers"`              // workers that responded in time, ordered by ID
	NoRequeue bool              `json:"no_requeue,omitempty"` // the policy makes --no-requeue the default of sbatch
	Lasting   bool              `json:"lasting,omitempty"`    // always true; clients of 0.6.0 require it
	Here      bool              `json:"here,omitempty"`       // always true; clients of 0.6.0 require it
}

// DirectoryAccess is one worker's answer to a [DirectoryProbe].
type DirectoryAccess struct {
	Worker  core.WorkerID `json:"worker"`
	Problem string        `json:"problem,omitempty"` // why the job cannot run in the directory there; "" if it can
	// Temporary means that the problem may end, as when a mount is late. The job need not exclude the worker: the
	// control plane keeps it away from there while the problem lasts.
	Temporary bool `json:"temporary,omitempty"`
}
