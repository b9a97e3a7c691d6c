package job

import (
	"cmp"
	"context"
	"fmt"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// Load returns the state that the current actor saved last, or the zero value.
func Load[T any](ctx context.Context) (state T, err error) {
	r := Current(ctx)
	s, err := ownLab(r)
	if err != nil {
		return state, err
	}
	saved, err := s.LoadState(ctx, r.JobID)
	if err != nil || saved.Value == nil {
		return state, err
	}
	if err := lossless.Unmarshal(saved.Value, &state); err != nil {
		return state, fmt.Errorf("the saved state is not a %T: %w", state, err)
	}
	return state, nil
}

// Save stores the current actor's state as JSON, at most 64 KiB, together with its mailbox position. The next attempt
// receives only the messages that [Receive] has not yielded yet, and any children that it starts are new jobs. The
// state must therefore reflect all messages received and children started so far.
func Save(ctx context.Context, state any) error { return save(ctx, state, false) }

// Sleep saves the state like [Save] and returns an error that the handler must return. The actor then releases its
// slot, and the handler is called again when a message arrives, a timer fires or a child ends. Sleeping does not count
// against the retry limits.
func Sleep(ctx context.Context, state any) error {
	return cmp.Or(save(ctx, state, true), Snooze(0))
}

func save(ctx context.Context, state any, sleep bool) error {
	r := Current(ctx)
	s, err := ownLab(r)
	if err != nil {
		return err
	}
	saved := jobs.ActorState{Ends: r.ends.Load(), Sleep: sleep}
	if saved.Value, err = lossless.Marshal(lossless.State, state); err != nil {
		return err
	}
	if through := r.received.Load(); through != nil {
		saved.Through = *through
	}
	return s.SaveState(ctx, r.JobID, saved)
}
