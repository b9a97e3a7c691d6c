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
	Bytes  int64  `json:"bytes"`          // total size of the messages after Done
	Stored int64  `json:"stored"`         // bytes of all messages and replies
}

// Mail is one message in a mailbox.
type Mail struct {
	Number uint64          `json:"number"`
	Body   json.RawMessage `json:"body"`
	From   core.JobID      `json:"from,omitempty"` // the actor that sent it; "" if it came from outside
	Sender string          `json:"sender"`         // the principal that sent it
	SentAt time.Time       `json:"sent_at"`
	Seq    uint64          `json:"seq,omitempty"` // position in the journal
	// Ended is set only for a child-end notice. It is the final state of the child job identified by From; see MailQuery.Ends.
	Ended State `json:"ended,omitempty"`
}

// Outgoing is a message to send.
type Outgoing struct {
	Body json.RawMessage `json:"body"`
	// Key is an idempotency key, scoped to the sender and the recipient. It is remembered for the recipient's newest
	// MaxMailbox messages.
	Key string `json:"key,omitempty"`
	// Delay postpones delivery. The message gets its number when it is delivered.
	Delay core.Duration `json:"delay,omitzero"`
}

// Sent confirms that a message was stored.
type Sent struct {
	Number  uint64 `json:"number"`
	Created bool   `json:"created"` // false for a duplicate key
}

// MailQuery selects messages.
type MailQuery struct {
	JobID core.JobID
	After *uint64       // return messages after this number; nil means after the last one that is done or saved
	Limit int           // 0 means 100, at most MaxBatch
	Wait  time.Duration // how long to wait for the first message

	// WhileChildren ends the wait when the job has no unfinished child.
	WhileChildren bool
	// Ends, if set, also requests a notice for each child that has ended. Only notices with a Mail.Seq above this value
	// are returned, and only if the actor's saved state does not reflect them yet.
	Ends *uint64
	// Confirm marks the messages up to and including number After as read, without fetching any.
	Confirm bool
	// Timeout is the limit of the actor's whole receive call, which may consist of several queries; nil means no limit.
	Timeout *time.Duration
	// Final means that Timeout expires at the end of this query's Wait.
	Final bool
}

// MailPage holds consecutive messages, omitting only rejected ones.
type MailPage struct {
	Messages []Mail `json:"messages"`
	// Children counts the job's unfinished children just before the messages were read. If it is 0 and the page is empty,
	// earlier pages contained every message from the children.
	Children int `json:"children"`
	// TimedOut tells the actor to stop waiting. An earlier attempt timed out at this point in the message sequence, and
	// this attempt must see the same timeout.
	TimedOut bool `json:"timed_out,omitempty"`
}

// MailReply is the reply to a message.
type MailReply struct {
	Body json.RawMessage `json:"body,omitempty"` // nil if there is no reply yet
	// Reject, set instead of Body, is the reason why the actor cannot handle the message. It is not delivered again.
	Reject string `json:"reject,omitempty"`
	// KeySum is the CRC-32 of the original message's idempotency key, or 0 if unknown. It is ignored in requests.
	KeySum uint32 `json:"key_sum,omitempty"`
}

// CheckKey returns an error if r does not belong to the message that was sent with the given idempotency key. The
// message number alone does not prove that: if a restore from a backup loses a job and the job is submitted again, its
// message numbers start over.
func (r MailReply) CheckKey(key string) error {
	if r.KeySum == 0 || key == "" || r.KeySum == crc32.ChecksumIEEE([]byte(key)) {
		return nil
	}
	return core.Errorf(core.CodeNotFound, "the message was lost in a restore of the control plane; send it again")
}

// MailDone marks messages as done, so that they can no longer be received.
type MailDone struct {
	Through uint64 `json:"through"` // number of the last message to mark
}

// SignalRequest is a request to send a signal to a running command.
type SignalRequest struct {
	Signal string `json:"signal"` // such as USR1 or SIGUSR1
	// Steps sends the signal to the tasks that srun runs in a job with [Batch], instead of the script.
	Steps bool `json:"steps,omitempty"`
}

// ActorService is the part of Service that manages actors, their kinds and their mailboxes, and signals running commands.
// An empty tenant means the caller's.
type ActorService interface {
	// Send stores a message in an actor's mailbox. It returns CodeTooLarge for an oversized body, CodeInvalid if the
	// job is not an actor, and CodeConflict if the job has ended, the mailbox is full, or the key was used with a
	// different body.
	Send(ctx context.Context, to core.JobID, m Outgoing) (Sent, error)
	// Receive returns messages in order without removing them. It returns CodeConflict if the query starts among
	// messages that are done. With the job's token, it also marks the messages through After as read.
	Receive(ctx context.Context, q MailQuery) (MailPage, error)
	// Reply stores the reply to a message; the first reply counts. It needs the job's token.
	Reply(ctx context.Context, id core.JobID, number uint64, r MailReply) error
	// AwaitReply returns the reply to a message, or an empty reply once wait has elapsed. It returns CodeConflict if the
	// job has ended, or has marked the message as done, without replying.
	AwaitReply(ctx context.Context, id core.JobID, number uint64, wait time.Duration) (MailReply, error)
	// DoneWithMail permanently marks the messages up to d.Through as done. It needs the job's token.
	DoneWithMail(ctx context.Context, id core.JobID, d MailDone) error
	// Signal sends a signal, at most once, to the main process of a running command. It returns CodeConflict if the job
	// is not running, and CodeInvalid if it is a Go handler.
	Signal(ctx context.Context, id core.JobID, r SignalRequest) error

	// SaveState replaces an actor's saved state. It needs the token of the job's current attempt.
	SaveState(ctx context.Context, id core.JobID, s ActorState) error
	// LoadState returns an actor's saved state.
	LoadState(ctx context.Context, id core.JobID) (ActorState, error)
	// Ends lists the descendants that have ended. It needs the job's token. It returns CodeNotFound if one of the IDs
	// is an array or is not a descendant.
	Ends(ctx context.Context, id core.JobID, q EndQuery) (EndPage, error)
	// InspectActor returns an actor's state and messages, without affecting the actor.
	InspectActor(ctx context.Context, id core.JobID) (ActorView, error)
	// SkipMessage rejects a waiting message of a persistent actor, which then starts a new attempt. Repeating the call
	// changes nothing. The error is CodeConflict if the message is not waiting.
	SkipMessage(ctx context.Context, id core.JobID, number uint64) error

	// DefineKind creates a kind in spec.Tenant, or replaces its spec and its runners.
	DefineKind(ctx context.Context, kind string, spec JobSpec) error
	// SendNamed stores a message for a named actor, and creates the actor if it does not exist. The error is
	// CodeTurnFailed if the message's turn failed during the wait. The same key then stores the message again.
	SendNamed(ctx context.Context, m NamedMessage) (NamedReceipt, error)
	// NamedActor returns the newest job of a named actor, or CodeNotFound.
	NamedActor(ctx context.Context, tenant string, name ActorName) (*Job, error)
	// Kinds lists the kinds of actors.
	Kinds(ctx context.Context, tenant string) ([]ActorKind, error)
	// DeleteKind deletes a kind.
	DeleteKind(ctx context.Context, tenant, kind string) error
	// ExchangeLoans stores a runner's commits, and then waits for loans. It needs the runner's token, and can be repeated.
	ExchangeLoans(ctx context.Context, runner core.JobID, r LoanRequest) (LoanReply, error)
	// CommitTurns is ExchangeLoans for a runner that serves one actor. The runner starts with an empty commit.
	CommitTurns(ctx context.Context, runner core.JobID, c TurnCommit) (TurnBatch, error)
}
