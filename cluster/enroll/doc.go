// Package enroll manages access to a cluster: the tokens of users and programs, the keys of enrolled workers, the
// keyring that all members share, and the pairing of workers that have no token.
//
// Every change is an event. [Tokens] appends it to the journal first, and then updates the
// [identity.Authenticator], which authenticates requests. After a restart, [Tokens.Load] rebuilds the same state
// from the journal.
//
// # What it does not do
//
// It opens no port and serves no route. It implements the small interfaces that cluster/api declares, and the
// caller supplies a [Journal].
package enroll

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Journal is the part of the event journal that this package uses.
type Journal interface {
	// Append makes the changes durable, all or none.
	Append(ctx context.Context, changes ...core.Change) (entropy.Position, error)
	// Tokens returns every token, revoked ones too.
	Tokens(ctx context.Context) ([]*auth.Token, error)
	// Workers returns every worker that has ever registered.
	Workers(ctx context.Context) ([]*jobs.Worker, error)
	// Worker returns a worker, or CodeNotFound.
	Worker(ctx context.Context, id entropy.WorkerID) (*jobs.Worker, error)
	// Documents calls f with every document of a kind until f returns an error, which
	// it then returns.
	Documents(ctx context.Context, kind string, f func(core.Document) error) error
}
