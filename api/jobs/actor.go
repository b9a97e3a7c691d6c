package jobs

import (
	"encoding/json"
	"fmt"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/actorlog"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// ActorState is a value that an actor saves, together with the last message and the last child's end that the value
// reflects.
type ActorState struct {
	Value   json.RawMessage `json:"value,omitempty"`   // at most MaxMailBody bytes; nil if nothing was saved
	Through uint64          `json:"through,omitempty"` // the last message that the attempt has received; 0 if none
	Ends    *uint64         `json:"ends,omitempty"`    // the last child-end notice received; see MailQuery
	// Sleep asks that the job not run again until a message arrives, a timer fires or a child ends. It takes effect
	// when this attempt snoozes, that is, exits with a request to run again later.
	Sleep bool `json:"sleep,omitempty"`
}

// EndQuery selects an actor's descendants that have ended. Set IDs in the first query and After in later ones.
type EndQuery struct {
	IDs   []core.JobID  `json:"ids,omitempty"`   // only these jobs, without waiting
	After uint64        `json:"after,omitempty"` // Next from the previous EndPage
	Wait  core.Duration `json:"wait,omitzero"`
}

// EndPage lists jobs in the order in which the journal recorded their ends.
type EndPage struct {
	IDs  []core.JobID `json:"ids"`
	Next uint64       `json:"next"`
}

// ActorRecord returns *j.Actor, or the zero record if the job has none.
func (j *Job) ActorRecord() actorlog.ActorRecord { return plain.Value(j.Actor) }

// Sleeping reports whether j is an actor that has no process and is waiting for a message, a timer or the end of a child.
func (j *Job) Sleeping() bool {
	if j.Spec.Named != nil {
		return j.State == Scheduled && !j.hasNewMail()
	}
	return j.State == Scheduled && j.Actor != nil && j.Actor.WakeAfter != nil
}

// Received returns the number of the last message that the actor is known to have received.
func (j *Job) Received() uint64 {
	return max(j.ActorRecord().Read, j.handled())
}

// ActorNotes describes the messages and children that an actor has left unhandled.
func (j *Job) ActorNotes() (notes []string) {
	a := j.ActorRecord()
	if a.Unread > 0 {
		notes = append(notes, fmt.Sprintf("it left %s unread", messages(a.Unread)))
	}
	if a.Rejected > 0 && j.Spec.Named != nil {
		notes = append(notes, fmt.Sprintf("it rejected or failed on %s, most recently number %d", messages(a.Rejected), a.LastRejected))
	} else if a.Rejected > 0 {
		notes = append(notes, fmt.Sprintf("it rejected %s that it could not handle, most recently number %d", messages(a.Rejected), a.LastRejected))
	}
	if n := a.Unclaimed + a.Abandoned; n > 0 {
		notes = append(notes, fmt.Sprintf("children and timers of earlier attempts that it has left unclaimed: %d", n))
	}
	return notes
}

func messages(n int) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprintf("%d messages", n)
}
