// Package jobfunc adapts the handlers of package job to package handler. It is separate so that
// the worker does not import package job.
package jobfunc

import (
	"context"
	"errors"

	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/job"
)

// Call runs a handler function with a context in which [job.Current] returns r. If the handler's error carries retry
// instructions (a [job.Verdict]), Call converts it to the equivalent error of package handler.
func Call(ctx context.Context, do job.Func, r *job.Run) (any, error) {
	result, err := do(r.With(ctx), r)
	if v, ok := errors.AsType[*job.Verdict](err); ok {
		switch {
		case v.Permanent:
			err = handler.Permanent(err)
		case v.Snooze:
			err = handler.Snooze(err, v.After)
		case v.After > 0:
			err = handler.RetryAfter(err, v.After)
		}
	}
	return result, err
}
