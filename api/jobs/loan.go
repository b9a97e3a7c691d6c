package jobs

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy/api/core"
)

// LoanRequest is a runner's call. It commits the turns of any actors of its kind, and then waits for up to Want loans.
type LoanRequest struct {
	// Number tells the runner's calls for loans apart. If one is repeated, the loans of its first reply count as lost.
	Number uint64 `json:"number,omitempty"`
	Want   int    `json:"want,omitempty"`
	// Queues means that the runner may not start all the loans at once. It must then call again within a second, or they
	// are lent to other runners.
	Queues bool `json:"queues,omitempty"`
	// Light means that the runner's turns wait rather than compute. Its kind may then have more runners on a worker, unless
	// one of them was Large, which means that it has used much of its machine's memory.
	Light   bool         `json:"light,omitempty"`
	Large   bool         `json:"large,omitempty"`
	Single  bool         `json:"single,omitempty"` // the runner serves only the first actor that it gets
	Leaves  bool         `json:"leaves,omitempty"` // its worker is stopping, so it must get no more loans
	Commits []LoanCommit `json:"commits,omitempty"`
}

// LoanCommit ends a loan. Without turns or an error, it only gives the loan back. It is ignored if the actor has moved on.
type LoanCommit struct {
	Loan   string     `json:"loan"` // Loan.ID
	Commit TurnCommit `json:"commit,omitzero"`
}

// LoanReply holds a runner's new loans.
type LoanReply struct {
	Tenant  string        `json:"tenant"`
	Kind    string        `json:"kind"`
	Timeout core.Duration `json:"timeout,omitzero"` // of one turn; 0 means none
	Loans   []Loan        `json:"loans,omitempty"`
	End     bool          `json:"end,omitempty"` // the runner gets no more loans, and exits once it has committed its others
}

// Loan is a named actor's state and its first waiting messages.
type Loan struct {
	ID       string          `json:"id"` // the same for as long as the actor handles no message
	JobID    core.JobID      `json:"job_id"`
	Name     string          `json:"name"`
	State    json.RawMessage `json:"state,omitempty"` // nil for a new actor
	Messages []TurnMessage   `json:"messages"`
}
