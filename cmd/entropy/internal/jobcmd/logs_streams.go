package jobcmd

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// linesWindow is the number of bytes in which the last lines of a log are sought first.
const linesWindow = 64 << 10

// logPrinter prints a job's output streams according to the flags of "entropy logs".
type logPrinter struct {
	a       *cli.App
	service cli.Client
	flags   logsFlags
	stdout  io.Writer
	stderr  io.Writer
}

func newLogPrinter(a *cli.App, service cli.Client, f logsFlags) *logPrinter {
	shared := *a // the job's stderr and this command's own notes come from different goroutines
	shared.Stderr = &mergedLines{w: a.Stderr}
	p := &logPrinter{a: &shared, service: service, flags: f, stdout: a.Stdout, stderr: shared.Stderr}
	if !f.raw && cli.IsTerminal(a.Stdout) {
		p.stdout = cli.Tame(p.stdout)
	}
	if !f.raw && cli.IsTerminal(a.Stderr) {
		p.stderr = cli.Tame(p.stderr)
	}
	return p
}

// job copies a job's stdout and stderr to the corresponding local streams. With --stderr it copies only the job's
// stderr, to local stdout.
func (p *logPrinter) job(ctx context.Context, id entropy.JobID) error {
	if p.flags.stderr {
		return p.stream(ctx, p.a, id, "stderr", p.stdout)
	}
	if !p.flags.follow {
		if err := p.stream(ctx, p.a, id, "stdout", p.stdout); err != nil {
			return err
		}
		return p.stream(ctx, p.a, id, "stderr", p.stderr)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	silent := *p.a
	silent.Stderr = io.Discard // the other stream reports outages and new attempts
	errs := make(chan error, 2)
	go func() { errs <- p.stream(ctx, p.a, id, "stdout", p.stdout) }()
	go func() { errs <- p.stream(ctx, &silent, id, "stderr", p.stderr) }()
	if err := <-errs; err != nil {
		stop()
		<-errs
		return err
	}
	return <-errs
}

// stream copies one output stream of a job to out. It prints notes to a.Stderr.
func (p *logPrinter) stream(ctx context.Context, a *cli.App, id entropy.JobID, name string, out io.Writer) error {
	f := &p.flags
	q := entropy.LogQuery{JobID: id, Stream: name, Attempt: f.attempt, Member: max(f.member, 0), Offset: -f.tail}
	l := &logReader{a: a, service: p.service, out: out, patience: a.NewPatience(cli.SendPatience), all: f.member < 0, lines: f.lines}
	err := l.print(ctx, q, f.follow, f.attempt == 0)
	if of, several := errors.AsType[severalLogs](err); several {
		return l.printMembers(ctx, q, of, f.follow, f.attempt == 0)
	}
	return err
}

// print writes one log, or only its last lines. If follow is set, it then waits for more output.
func (l *logReader) print(ctx context.Context, q entropy.LogQuery, follow, later bool) (err error) {
	if l.lines != nil {
		if q, err = l.printLast(ctx, q, *l.lines); err != nil || !follow {
			return err
		}
		l.lines = nil
	}
	if !follow {
		return l.read(ctx, q)
	}
	q.Wait = waitRound
	return l.follow(ctx, q, later)
}

// printLast writes the last n lines of a log and returns the query for what follows
// them. Logs are addressed in bytes, so it reads a growing window from the end.
func (l *logReader) printLast(ctx context.Context, q entropy.LogQuery, n int) (entropy.LogQuery, error) {
	for window := int64(linesWindow); ; window *= 4 {
		var text bytes.Buffer
		buffered := *l
		buffered.out, q.Offset = &text, -window
		end, err := buffered.readToEnd(ctx, q)
		if err != nil {
			return q, err
		}
		if last, cut := lastLines(text.Bytes(), n); cut || end.Offset <= window {
			end.Offset = max(end.Offset, 0) // still negative if no attempt has started
			_, err := l.out.Write(last)
			return end, err
		}
		q.Attempt = end.Attempt
	}
}

// lastLines returns the last n lines of text, and whether any line precedes them.
func lastLines(text []byte, n int) (last []byte, cut bool) {
	start := len(text)
	for range n {
		i := bytes.LastIndexByte(text[:max(start-1, 0)], '\n')
		if i < 0 {
			return text, false
		}
		start = i + 1
	}
	return text[start:], true
}

// mergedLines is a writer that several goroutines share.
type mergedLines struct {
	mu sync.Mutex
	w  io.Writer
}

// Write implements [io.Writer].
func (m *mergedLines) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.w.Write(p)
}
