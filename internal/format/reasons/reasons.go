// Package reasons recognizes the messages and notes of Entropy that other code acts on.
//
// Such a text has no field for its reason. It is stored in journals and spools, or it passes between releases.
// A released text therefore never changes: to reword one, add the new text after it.
// The Python client has reasons.py, and the console has reasons.ts.
package reasons

import (
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Why a worker gives an assignment back.
var (
	LockWait         = suffix(" still runs in the job's directory; wait for it to end, or reconnect that worker") // follows the lock's holder
	TransitWait      = anywhere("it waits for files in transit")
	DirectoryWait    = anywhere(" cannot use the job's directory yet: ") // between the worker's name and the problem
	DirectoryDeleted = anywhere(" was deleted or renamed after the job was submitted")
	AccountRefused   = anywhere(" cannot use the job's account: ") // between the worker's name and the problem
	NoHome           = anywhere(AccountRefused.String() + "its home directory is missing")
	NoAnswer         = anywhere(" does not respond")                             // follows a mount or a file system
	NoRoom           = anywhere("the worker's disk is too full: the job needs ") // precedes the size
	ResultsWait      = anywhere("the worker's disk is filled by unsent results")
)

// OnlyWaits reports whether a worker gave an assignment back because the job must wait, which is not the worker's fault.
func OnlyWaits(message string) bool {
	return LockWait.In(message) || TransitWait.In(message) || DirectoryWait.In(message) || NoAnswer.In(message) || ResultsWait.In(message)
}

// Why a job or an attempt ended, or a worker is gone.
var (
	Requeued        = prefix("stopped because ")
	RequeuedByUser  = whole("stopped because a user requeued the job")
	StoppedInUpload = whole("stopped while its results were being uploaded")
	Salvaged        = whole("events of this job were damaged, and entropy repair could not save all of its details")
	Orphaned        = anywhere("working directory was deleted") // it belonged to an attempt of another job
	NoDirectory     = anywhere("does not have that directory")
	NoHeartbeat     = prefix("no heartbeat for ")
	Removed         = whole("it was removed")                                                                       // by an admin
	OutOfMemory     = clause("; out of memory", "; most likely out of memory", "ran out of the container's memory") // "possibly" is too uncertain
)

// ExitCode is the message of a program that exited with this code.
func ExitCode(code int) Reason { return prefix(fmt.Sprintf("exited with code %d", code)) }

// Checkpoint is the content of the file in a workspace that names the restored checkpoint.
func Checkpoint(seq uint64, attempt int) Reason {
	return whole(fmt.Sprintf("%d of attempt %d", seq, attempt))
}

// The notes of an attempt or an explanation. Those of a multi-node job may begin with "member N: ".
var (
	Warning          = prefix("warning: ")
	Conflict         = prefix("conflict: ")
	LateSuccess      = whole("its worker reported a success after the job had ended; check the attempt's output and files before you run the job again")
	OutputWaits      = prefix("its latest output")
	OutputLost       = anywhere("output was lost") // the worker could not write it; also in an attempt's message
	OutputCut        = anywhere("the log keeps the beginning and the end")
	OutputFollows    = anywhere("its output was still being uploaded when it ended")
	NotStored        = anywhere("was not stored completely")
	StdoutNotStored  = anywhere("standard output " + NotStored.String())
	StderrNotStored  = anywhere("standard error " + NotStored.String())
	LostCommits      = prefix("the job's commits, branches and tags are not kept, in ")
	WorkerPaths      = prefix("it had another path on the worker, which is stored in ")
	Elsewhere        = anywhere("the job's copy is not at ")
	ElsewhereWarning = anywhere(Warning.String() + Elsewhere.String()) // the job names the path where its copy is not
	AboutCheckpoint  = anywhere("checkpoint")
	AboutWorker      = anywhere("its start was delayed", "HOME exceeded", "it ran without a lock", "it could have outlived its supervisor")

	// OtherPython matches the note that a job ran another version of Python. Its group is the note without the member.
	OtherPython = lazyregexp.New(`^(?:member \d+: )?(it ran Python \S+ instead of \S+)$`)
	// Packages matches a part of a worker's list of packages. Its groups are the member, digest, number of parts and packages.
	Packages = lazyregexp.New(`^(member \d+: )?its packages \((\w+), part \d+ of (\d+)\): (.*)$`)
)

// Errors that their code does not tell from others.
var (
	OverQuota    = prefix("quota exceeded:", "disk quota exceeded:", "storage quota exceeded:")
	DiskTooSmall = anywhere("the disk is too small") // not CodeTooLarge, after which workers drop artifacts
	OnlyCopy     = anywhere("which has the only copy")
	NameInUse    = anywhere("may still be running") // another host has the worker's name
	NoToken      = prefix("this worker has not joined a cluster and has no token")
	SeeMailDocs  = suffix(" see docs/jobs/notifications.md")
	RuleFailed   = prefix("rule ") // the reason of a dead letter

	// These two are in the hint.
	SuggestsRepair = anywhere("entropy repair")
	UnknownEntity  = whole("list anomalies with entropy surprise; use KIND:* for all entities of a kind")
)

// AboutJob begins a message about the job with this name.
func AboutJob(name string) Reason { return prefix("job " + name + ": ") }

// The commands that an explanation suggests.
var (
	RetryCommand = prefix("entropy retry ")
	EditCommand  = prefix("entropy edit ")
)

// InARow is in the explanation of an anomaly that is a streak.
var InARow = anywhere(" in a row ")

// A Reason is what some released texts mean.
type Reason struct {
	texts []string
	match func(message, text string) bool
}

func anywhere(texts ...string) Reason { return Reason{texts, strings.Contains} }
func prefix(texts ...string) Reason   { return Reason{texts, strings.HasPrefix} }
func suffix(texts ...string) Reason   { return Reason{texts, strings.HasSuffix} }

func whole(texts ...string) Reason {
	return Reason{texts, func(message, text string) bool { return message == text }}
}

// clause is like anywhere, but a text that begins with "; " also matches at the start of the message.
func clause(texts ...string) Reason {
	return Reason{texts, func(message, text string) bool { return strings.Contains("; "+message, text) }}
}

// String returns the reason's first text, for the code that writes the message.
func (r Reason) String() string { return r.texts[0] }

// In reports whether a message gives this reason.
func (r Reason) In(message string) bool {
	return slices.ContainsFunc(r.texts, func(text string) bool { return r.match(message, text) })
}

// Cut is like [Reason.In], and also returns the message before and after the reason's text.
func (r Reason) Cut(message string) (before, after string, found bool) {
	for _, text := range r.texts {
		if r.match(message, text) {
			return strings.Cut(message, text)
		}
	}
	return message, "", false
}
