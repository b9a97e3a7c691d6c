package jobcmd

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// pagedLogs is a client that answers from a page of output where it can, and so saves the requests for each job.
type pagedLogs struct {
	cli.Client
	chunks map[logPlace]entropy.LogChunk
	notes  map[entropy.JobID][]string
}

// logPlace is where a chunk starts.
type logPlace struct {
	job            entropy.JobID
	stream, cursor string
	member         int
	offset         int64
}

// load requests a page, which replaces the previous one.
func (l *pagedLogs) load(ctx context.Context, a *cli.App, id entropy.JobID, q service.OutputQuery) (service.OutputPage, error) {
	page, err := cli.Patiently(ctx, a, func() (service.OutputPage, error) { return l.Output(ctx, id, q) })
	l.chunks, l.notes = map[logPlace]entropy.LogChunk{}, map[entropy.JobID][]string{}
	for _, out := range page.Outputs {
		l.notes[out.Job.ID] = out.Notes
		for stream, chunks := range map[string][]entropy.LogChunk{"stdout": out.Stdout, "stderr": out.Stderr} {
			at := logPlace{job: out.Job.ID, stream: stream, member: q.Member, offset: -q.Tail}
			for _, chunk := range chunks {
				l.chunks[at] = chunk
				at.offset, at.cursor = chunk.Next, chunk.Cursor
			}
		}
	}
	return page, err
}

// Log implements cli.Client.
func (l *pagedLogs) Log(ctx context.Context, q entropy.LogQuery) (entropy.LogChunk, error) {
	chunk, ok := l.chunks[logPlace{q.JobID, q.Stream, q.Cursor, q.Member, q.Offset}]
	if ok && (q.Attempt == 0 || q.Attempt == chunk.Attempt) {
		return chunk, nil
	}
	return l.Client.Log(ctx, q)
}

// Explain implements cli.Client. For a job on the page, it returns only the notes.
func (l *pagedLogs) Explain(ctx context.Context, id entropy.JobID) (entropy.Explanation, error) {
	if notes, ok := l.notes[id]; ok {
		return entropy.Explanation{Notes: notes}, nil
	}
	return l.Client.Explain(ctx, id)
}
