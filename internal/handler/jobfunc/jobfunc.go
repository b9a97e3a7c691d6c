// Package jobfunc adapts the handlers of package job to package handler. It is separate so that
// the worker does not import package job.
package jobfunc

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/job"
)

// Call runs a handler function with a context in which [job.Current] returns r. If the handler's error carries retry
// instructions (a [job.Verdict]), Call converts it to the equivalent error of package handler.
func Call(ctx context.Context, do job.Func, r *job.Run) (any, error) {
	result, err := do(r.With(ctx), r)
	snoozes := false
	if v, ok := errors.AsType[*job.Verdict](err); ok {
		switch snoozes = v.Snooze; {
		case v.Permanent:
			err = handler.Permanent(err)
		case v.Snooze:
			err = handler.Snooze(err, v.After)
		case v.After > 0:
			err = handler.RetryAfter(err, v.After)
		}
	}
	if coded, ok := errors.AsType[*job.Error](err); ok && !snoozes {
		value, _ := json.Marshal(coded) // nil if the program has set invalid details itself
		err = handler.WithValue(err, value)
	}
	return result, err
}
