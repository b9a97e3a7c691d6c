package jobref

import (
	"context"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Remember returns a source that reads each job and each page only once, for a request with many references: those to the
// members of an array all read that array. It is not safe for concurrent use.
func Remember(s Source) Source {
	return &memory{s, map[string]*entropy.Job{}, map[string]entropy.JobPage{}}
}

type memory struct {
	Source
	jobs  map[string]*entropy.Job
	pages map[string]entropy.JobPage
}

// Job implements [Source].
func (m *memory) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	return recall(ctx, m.jobs, id, m.Source.Job)
}

// Jobs implements [Source].
func (m *memory) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	return recall(ctx, m.pages, f, m.Source.Jobs)
}

// recall returns the earlier answer to a question, or else asks it.
func recall[Q, A any](ctx context.Context, known map[string]A, question Q, ask func(context.Context, Q) (A, error)) (answer A, err error) {
	key := fmt.Sprintf("%t %#v", jobs.OriginalFrom(ctx), question)
	answer, ok := known[key]
	if ok {
		return answer, nil
	}
	if answer, err = ask(ctx, question); err == nil {
		known[key] = answer
	}
	return answer, err
}
