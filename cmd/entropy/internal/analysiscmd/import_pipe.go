package analysiscmd

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
)

const (
	pipeDelay = 250 * time.Millisecond // how long records from a pipe are buffered
	pipeDrain = 2 * time.Second        // how long reading continues after a signal
	pipeGrace = 15 * time.Second       // how long sending continues after a signal

	pipeDisorder = 15 * time.Minute // how far out of order the analyzer accepts events
)

// pipe reads input that may stay open, such as the output of tail -f. It calls flush from
// within Read, so records are sent while the parser waits for more.
type pipe struct {
	ctx    context.Context
	flush  func() error
	chunks chan []byte
	end    error // the error or EOF that closed the chunks channel

	rest  []byte
	err   error
	due   <-chan time.Time // flush timer; set while data has been read but not flushed
	first time.Time        // when the first bytes arrived
	drain <-chan time.Time // timer that ends reading; set once ctx is done
}

// isPipe reports whether reading the input may block until a writer sends more data.
func isPipe(in io.Reader) bool {
	f, ok := in.(*os.File)
	if !ok {
		_, ok = in.(rereadable)
		return !ok
	}
	info, err := f.Stat()
	return err == nil && !info.Mode().IsRegular()
}

// newPipe starts a goroutine that reads the input until it ends or the done channel is closed.
func newPipe(ctx context.Context, in io.Reader, flush func() error, done <-chan struct{}) *pipe {
	p := &pipe{ctx: ctx, flush: flush, chunks: make(chan []byte)}
	go func() {
		defer close(p.chunks)
		for p.end == nil {
			b := make([]byte, 32<<10)
			n, err := in.Read(b)
			p.end = err
			select {
			case p.chunks <- b[:n]:
			case <-done:
				return
			}
		}
	}()
	return p
}

// Read implements io.Reader. After ctx is canceled, it returns the data already written to the pipe and then the
// context's cause.
func (p *pipe) Read(b []byte) (int, error) {
	for len(p.rest) == 0 && p.err == nil {
		p.wait()
	}
	if len(p.rest) == 0 {
		return 0, p.err
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

func (p *pipe) wait() {
	stop, silent := p.ctx.Done(), (<-chan time.Time)(nil)
	if p.drain != nil {
		stop, silent = nil, time.After(pipeDelay)
	}
	select {
	case chunk, open := <-p.chunks:
		p.take(chunk, open)
	case <-p.due:
		p.due, p.err = nil, p.flush()
	case <-stop:
		p.drain = time.After(pipeDrain)
	case <-silent:
		p.err = context.Cause(p.ctx)
	case <-p.drain:
		p.err = context.Cause(p.ctx)
	}
}

func (p *pipe) take(chunk []byte, open bool) {
	if p.rest = chunk; !open {
		p.err = p.end
	}
	if p.due == nil {
		p.due = time.After(pipeDelay)
	}
	if p.first.IsZero() {
		p.first = time.Now()
	}
}

// quiet reports whether the writer has paused, in which case the format must be detected from the data so far.
func (p *pipe) quiet() bool {
	if len(p.rest) > 0 || p.err != nil {
		return false
	}
	select {
	case chunk, open := <-p.chunks:
		p.take(chunk, open)
		return false
	case <-time.After(max(time.Until(p.first.Add(pipeDelay)), pipeDelay/25)):
		return true
	}
}

// outlast returns a context that ends d after ctx does.
func outlast(ctx context.Context, d time.Duration) (context.Context, func()) {
	later, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(d, func() { cancel(context.Cause(ctx)) }) })
	return later, func() { stop(); cancel(nil) }
}

// importPipe sends the records of a pipe in the order in which they arrive. Those that arrive first decide the mapping.
func (b *batch) importPipe(ctx context.Context, f *eventFile) error {
	later, cancel := outlast(ctx, pipeGrace) // a pipe cannot be reread, so send the records already read even after a signal
	defer cancel()
	var held []records.Record
	var failed error
	flush := func() error {
		if failed == nil && len(held) > 0 {
			held, failed = held[:0], b.sendPiped(later, f, held)
		}
		return failed
	}
	p := newPipe(ctx, f.in, flush, later.Done())
	f.in, f.quiet, f.sorter.Memory = p, p.quiet, records.MaxSorted
	size := 0
	for rec, err := range f.records(later) {
		if f.cut = err; err != nil {
			break
		}
		if held, size = append(held, rec), size+len(rec.Data); size >= batchBytes {
			if size = 0; flush() != nil {
				break
			}
		}
	}
	if flush() != nil || f.format != records.XES {
		return failed
	}
	return b.sendSorted(later, []*eventFile{f})
}

func (b *batch) sendPiped(ctx context.Context, f *eventFile, held []records.Record) error {
	if f.look == nil {
		if err := f.detectFor(ctx, b.in, recordsOf(held)); err != nil {
			return err
		}
		if err := b.begin(ctx, []*eventFile{f}); err != nil {
			return err
		}
		if f.mayRepeatRows() {
			f.noteUnchecked()
		}
	}
	for _, rec := range held {
		before := f.previous.At
		e := f.event(rec)
		if e == nil {
			continue
		}
		if f.format == records.XES { // a log has an end, and is grouped by case
			if err := f.sorter.Add(e); err != nil {
				return err
			}
			continue
		}
		if !b.unordered && e.Wrong == "" && before.Sub(e.At) > pipeDisorder {
			b.unordered = true
			f.a.Notef("%s, line %d: the events are not in time order, which can hide anomalies; a file would be sorted, but a pipe is not", f.name, e.Line)
		}
		if err := b.add(ctx, e); err != nil {
			return err
		}
	}
	return b.send(ctx)
}
