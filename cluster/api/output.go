package api

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// outputBudget is the number of bytes of output at which a page ends. The last chunk of each stream can exceed it.
const outputBudget = 4 << 20

// jobOutput responds with a job and its output, or with a page of an array's members and their output.
func (s *Server) jobOutput(w *response, r *http.Request) error {
	id, err := jobID(r)
	q, ctx := newQuery(r), r.Context()
	want := service.OutputQuery{Stream: q.text("stream"), Cursor: q.text("cursor"), OmitEnv: q.flag("omit_env"),
		Attempt: int(q.number("attempt", 0, math.MaxInt32)), Member: int(q.number("member", 0, jobs.MaxMembers)), Tail: q.number("tail", 0, math.MaxInt64)}
	if want.Stream != "" && want.Stream != "stdout" && want.Stream != "stderr" {
		q.bad("stream is %.40q; it must be stdout or stderr", want.Stream)
	}
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	j := w.job
	if j == nil {
		if j, err = s.conf.Service.Job(ctx, id); err != nil {
			return err
		}
	}
	reader := &outputReader{Server: s, want: want}
	page := service.OutputPage{Job: s.shown(ctx, j), Outputs: []service.Output{}}
	if j.Array == nil {
		page.Outputs = append(page.Outputs, reader.read(ctx, page.Job))
		return w.result(page, nil)
	}
	err = reader.readMembers(ctx, &page)
	return w.result(page, err)
}

// outputReader reads the output for one page.
type outputReader struct {
	*Server
	want service.OutputQuery
	size int
}

// readMembers fills a page of an array. The budget can end it amid a page of the job list, so its cursor is the index
// of the next member, and the cursor of the list that has that member.
func (o *outputReader) readMembers(ctx context.Context, page *service.OutputPage) error {
	index, cursor, _ := strings.Cut(cmp.Or(o.want.Cursor, "0"), ":")
	first, err := strconv.Atoi(index)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "invalid cursor").WithHint("use the previous page's next value as the cursor")
	}
	f := entropy.JobFilter{Array: page.Job.ID, Tenant: page.Job.TenantName(), Cursor: cursor, Limit: entropy.MaxBatch, OmitEnv: o.want.OmitEnv}
	listed, err := o.visibleJobs(ctx, f, "number", false)
	if listed.Next != "" {
		page.Next = "0:" + listed.Next
	}
	for _, j := range listed.Jobs {
		switch {
		case j.Spec.Array == nil || j.Spec.Array.Index < first:
		case o.size >= outputBudget:
			page.Next = strconv.Itoa(j.Spec.Array.Index) + ":" + cursor
			return nil
		default:
			page.Outputs = append(page.Outputs, o.read(ctx, j))
		}
	}
	return err
}

// read returns a job's output, as far as the budget allows.
func (o *outputReader) read(ctx context.Context, j *entropy.Job) service.Output {
	out := service.Output{Job: j}
	if o.want.Stream != "stderr" {
		out.Stdout = o.chunks(ctx, j.ID, "stdout")
	}
	if o.want.Stream != "stdout" {
		out.Stderr = o.chunks(ctx, j.ID, "stderr")
	}
	if j.State == entropy.Assigned || j.State == entropy.Running {
		x, _ := o.conf.Service.Explain(ctx, j.ID) // the notes are optional
		out.Notes = x.Notes
	}
	return out
}

// chunks reads one stream. It stops at an error, which the client gets when it asks for the rest.
func (o *outputReader) chunks(ctx context.Context, id entropy.JobID, stream string) (list []entropy.LogChunk) {
	q := entropy.LogQuery{JobID: id, Stream: stream, Attempt: o.want.Attempt, Member: o.want.Member, Offset: -o.want.Tail}
	for {
		chunk, err := o.conf.Service.Log(ctx, q)
		if err != nil {
			return list
		}
		list, o.size = append(list, chunk), o.size+len(chunk.Data)
		if chunk.EOF || len(chunk.Data) == 0 || o.size >= outputBudget {
			return list
		}
		q.Offset, q.Attempt, q.Cursor = chunk.Next, chunk.Attempt, chunk.Cursor
	}
}
