package handler

import "context"

type workerKey struct{}

// WithWorker returns a handler's context for [OnWorkerStop]. The context worker ends when the handler's worker begins to stop.
func WithWorker(ctx, worker context.Context) context.Context {
	return context.WithValue(ctx, workerKey{}, worker)
}

// OnWorkerStop is like [context.AfterFunc], but calls f when the worker of the handler that has ctx begins to stop. That is
// some time before ctx ends.
func OnWorkerStop(ctx context.Context, f func()) (stop func() bool) {
	worker, ok := ctx.Value(workerKey{}).(context.Context)
	if !ok {
		worker = context.Background()
	}
	return context.AfterFunc(worker, f)
}
