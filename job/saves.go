package job

import "context"

// saver is implemented by the Files of a worker that tells handlers when to save.
type saver interface {
	SaveRequests() <-chan struct{}
	Saved()
}

func currentSaver(ctx context.Context) (s saver, ok bool) {
	if r := Current(ctx); r != nil {
		s, ok = r.Files.(saver)
	}
	return s, ok
}

// SaveRequests returns a channel that receives a value whenever the handler should save its
// state. The handler stores the state itself, and then calls [Saved]. Outside of a worker the
// channel is nil, so it never receives.
func SaveRequests(ctx context.Context) <-chan struct{} {
	if s, ok := currentSaver(ctx); ok {
		return s.SaveRequests()
	}
	return nil
}

// Saved reports that the handler has finished a save requested through [SaveRequests]. The worker uses the time that
// the save took to decide how often to request one.
func Saved(ctx context.Context) {
	if s, ok := currentSaver(ctx); ok {
		s.Saved()
	}
}
