package service

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Attention lists the problems that need a person's attention. The control plane compiles the list, so that entropy
// status, entropy top and the web console agree.
type Attention struct {
	Concerns []Concern `json:"concerns"` // grouped by kind, the alarms and workers first
	Omitted  int       `json:"omitted"`  // further concerns that are not listed
	// Anomalies are the analyzer's alarms, grouped by cause, the open ones first. Each open
	// one is also a concern, unless it is muted.
	Anomalies []analysis.DeviationGroup `json:"anomalies"`
	// Unchecked lists the checks that could not run, with the reasons. If it is not empty, there may be more concerns.
	Unchecked []string `json:"unchecked"`
}

// ConcernKind is the category of a [Concern].
type ConcernKind string

// The kinds of concerns.
const (
	// ConcernAlarm is one of the alarms in [Status].
	ConcernAlarm ConcernKind = "alarm"
	// ConcernWorker is a worker that is lost or quarantined.
	ConcernWorker ConcernKind = "worker"
	// ConcernGPU is a GPU that gets no jobs.
	ConcernGPU ConcernKind = "gpu"
	// ConcernApproval is an action that awaits approval.
	ConcernApproval ConcernKind = "approval"
	// ConcernStuck is a job that waits for its lost worker.
	ConcernStuck ConcernKind = "stuck"
	// ConcernIdle is a running job of the caller that shows no activity, or leaves a GPU idle.
	ConcernIdle ConcernKind = "idle"
	// ConcernNever is a job that no worker can run.
	ConcernNever ConcernKind = "never"
	// ConcernFailed is an array or a job name with failures in the last day that nobody has retried, an array that is
	// held because too many members failed, or a kind of actor that has rejected messages without telling a sender.
	ConcernFailed ConcernKind = "failed"
	// ConcernStarting is a kind of actor that spends most of its time starting its program.
	ConcernStarting ConcernKind = "starting"
	// ConcernDeadLetters counts the open dead letters.
	ConcernDeadLetters ConcernKind = "dead_letters"
	// ConcernAnomaly is an open alarm of the analyzer.
	ConcernAnomaly ConcernKind = "anomaly"
)

// Concern is one problem that needs a person's attention.
type Concern struct {
	Kind ConcernKind `json:"kind"`
	// Key identifies the concern for as long as it lasts.
	Key         string     `json:"key"`
	Dismissible bool       `json:"dismissible,omitempty"` // see [Dismissal]
	Title       string     `json:"title"`
	Detail      string     `json:"detail,omitempty"`
	At          *time.Time `json:"at"`              // when it last happened; nil if unknown
	Count       int64      `json:"count,omitempty"` // how many jobs or dead letters it covers

	Job    *jobs.Job     `json:"job,omitempty"` // the job or array, or an example
	Worker core.WorkerID `json:"worker,omitempty"`
	Device string        `json:"device,omitempty"` // the index of a GPU
	Action string        `json:"action,omitempty"` // the ID of an action
	Entity string        `json:"entity,omitempty"` // anomalies only
	Step   string        `json:"step,omitempty"`   // anomalies only
}

// Dismissal hides a concern from everybody until it happens again.
type Dismissal struct {
	Key string    `json:"key"`
	At  time.Time `json:"at"` // the concern's At as the caller saw it; later occurrences stay visible
}

// AttentionService is a [Service] that reports what needs attention.
type AttentionService interface {
	// Attention returns the concerns that the caller may see.
	Attention(ctx context.Context) (Attention, error)
}

// ArrayFailures groups the failed members of an array by cause.
type ArrayFailures struct {
	Failed   int64          `json:"failed"`   // all failed members
	Examined int64          `json:"examined"` // members that Causes covers, taken from the highest index down
	Causes   []FailureCause `json:"causes"`   // the most frequent first
}

// FailureCause is a group of members with the same reason, exit code and signal, and the
// same last line of stderr apart from its numbers.
type FailureCause struct {
	Count    int64        `json:"count"`
	Message  string       `json:"message"`             // message of Members[0]
	LastLine string       `json:"last_line,omitempty"` // last line of the stderr of Members[0]
	Members  []core.JobID `json:"members"`             // at most 20, the lowest index first
}
