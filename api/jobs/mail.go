package jobs

import (
	"context"
	"encoding/json"
	"hash/crc32"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Limits of a mailbox.
const (
	MaxMailBody     = 64 << 10 // bytes of JSON in a message or a reply
	MaxMailbox      = 10_000   // messages that are not done
	MaxMailboxBytes = 64 << 20 // bytes of their bodies
	MaxMailKey      = 256      // bytes of Outgoing.Key
)

// Mailbox summarizes the messages of an actor. The messages themselves are events of the job.
type Mailbox struct {
	Last   uint64 `json:"last"`           // number of the newest message; the first is 1
	Done   uint64 `json:"done,omitempty"` // messages up to this number can no longer be received
	Bytes  int64  `json:"bytes"`          // of the messages after Done
	Stored int64  `json:"stored"`         // bytes of all messages and replies
}

// Mail is one message in a mailbox.
type Mail struct {
	Number uint64          `json:"number"`
	Body   json.RawMessage `json:"body"`
	From   core.JobID      `json:"from,omitempty"` // the actor that sent it; "" if it came from outside
	Sender string          `json:"sender"`         // the principal that sent it
	SentAt time.Time       `json:"sent_at"`
	Seq    uint64          `json:"seq,omitempty"` // its place in the journal
	// Ended is set if this is no message, but the end of the child From; see MailQuery.Ends.
	Ended State `json:"ended,omitempty"`
}

// Outgoing is a message to send.
type Outgoing struct {
	Body json.RawMessage `json:"body"`
	// Key makes a repeat harmless: one sender's messages with one key to one job are one message.
	// It is remembered for the job's newest MaxMailbox messages.
	Key string `json:"key,omitempty"`
	// Delay keeps the message out of the mailbox for so long. It gets its number only then.
	Delay core.Duration `json:"delay,omitzero"`
}

// Sent is the answer to a message, which is stored by then.
type Sent struct {
	Number  uint64 `json:"number"`
	Created bool   `json:"created"` // false: it repeated a key
}

// MailQuery selects messages.
type MailQuery struct {
	JobID core.JobID
	After *uint64       // the number to continue after; nil means the last that is done or saved
	Limit int           // 0 means 100, at most MaxBatch
	Wait  time.Duration // how long to wait for the first message

	// WhileChildren ends the wait when the job has no unfinished child.
	WhileChildren bool
	// Ends adds the ends of children that follow this Mail.Seq, and that the saved state does not cover.
	Ends *uint64
	// Confirm asks for nothing. It only reports the messages through After as read.
	Confirm bool
	// Timeout is how long the actor waits over all its queries; nil means no limit.
	Timeout *time.Duration
	// Final says that Timeout has passed after this query's Wait.
	Final bool
}

// MailPage is a run of messages. Only rejected ones are left out.
type MailPage struct {
	Messages []Mail `json:"messages"`
	// Children counts the job's unfinished children just before the messages were read. If it is
	// 0 and there are no messages, all that the children have sent was in earlier pages.
	Children int `json:"children"`
	// TimedOut tells the actor to stop waiting, because an earlier attempt reached its timeout here.
	TimedOut bool `json:"timed_out,omitempty"`
}

// MailReply is the reply to a message.
type MailReply struct {
	Body json.RawMessage `json:"body,omitempty"` // nil: there is none yet
	// Reject, in place of a body, says why the actor cannot handle the message. No attempt gets it again.
	Reject string `json:"reject,omitempty"`
	// KeySum is the CRC-32 of the key of the message that is answered; 0: unknown. It is ignored in requests.
	KeySum uint32 `json:"key_sum,omitempty"`
}

// CheckKey returns an error if r does not belong to the message that was sent with a key. After a
// restore, a lost job may be submitted again, and then reuses its message numbers.
func (r MailReply) CheckKey(key string) error {
	if r.KeySum == 0 || key == "" || r.KeySum == crc32.ChecksumIEEE([]byte(key)) {
		return nil
	}
	return core.Errorf(core.CodeNotFound, "the message was lost in a restore of the control plane; send it again")
}

// MailDone gives up messages.
type MailDone struct {
	Through uint64 `json:"through"` // the number of the last one
}

// SignalRequest asks for a signal to a running command.
type SignalRequest struct {
	Signal string `json:"signal"` // such as USR1 or SIGUSR1
	// Steps sends the signal to the tasks that srun runs in a job with [Batch], instead of the script.
	Steps bool `json:"steps,omitempty"`
}

// ActorService reaches the mailboxes of actors, and signals running commands. A Client and the
// control plane implement it.
type ActorService interface {
	// Send stores a message in the mailbox of an actor that has not ended. CodeInvalid: the job
	// is not an actor. CodeConflict: it has ended, the mailbox is full, or the key was used for
	// another body. CodeTooLarge.
	Send(ctx context.Context, to core.JobID, m Outgoing) (Sent, error)
	// Receive returns messages in order, and removes none. CodeConflict if it would have to
	// skip messages that are done. With the job's token, it confirms those through After as read.
	Receive(ctx context.Context, q MailQuery) (MailPage, error)
	// Reply stores the reply to a message; the first reply counts. It needs the job's token.
	Reply(ctx context.Context, id core.JobID, number uint64, r MailReply) error
	// AwaitReply returns the reply to a message, or an empty one when wait has passed.
	// CodeConflict if the job has ended, or is done with the message, without a reply.
	AwaitReply(ctx context.Context, id core.JobID, number uint64, wait time.Duration) (MailReply, error)
	// DoneWithMail gives up the messages through a number for good. It needs the job's token.
	DoneWithMail(ctx context.Context, id core.JobID, d MailDone) error
	// Signal sends a signal to the first process of a running command, at most once.
	// CodeConflict: the job is not running. CodeInvalid: it is a Go handler.
	Signal(ctx context.Context, id core.JobID, r SignalRequest) error
}
