package jobcmd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strconv"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// severalLogs is the error that tells the caller that an attempt is multi-node and has one log per member.
type severalLogs struct{ attempt, members int }

func (e severalLogs) Error() string {
	return fmt.Sprintf("attempt %d has %d logs", e.attempt, e.members)
}

// printMembers prints the logs of all members of an attempt, prefixing each line with the rank. If the "later" argument
// is set, it continues with later attempts.
func (l *logReader) printMembers(ctx context.Context, q entropy.LogQuery, of severalLogs, follow, later bool) error {
	for {
		q.Attempt = of.attempt
		var work sync.WaitGroup
		errs := make([]error, of.members)
		merged := &mergedLines{w: l.out}
		width := len(strconv.Itoa(of.members - 1))
		for rank := range of.members {
			one, query := *l, q
			one.out = &lineWriter{to: merged, prefix: fmt.Sprintf("%*d| ", width, rank)}
			one.patience = l.a.NewPatience(cli.SendPatience)
			one.all, query.Member = false, rank
			work.Go(func() {
				errs[rank] = one.print(ctx, query, follow, false)
				one.out.(*lineWriter).end()
			})
			if !follow { // one member after the other
				work.Wait()
			}
		}
		work.Wait()
		for _, err := range errs {
			if err != nil {
				return err
			}
		}
		if !follow || !later {
			return nil
		}
		newest, live, err := l.newest(ctx, q)
		if err != nil || newest <= q.Attempt && !live {
			return err
		}
		if newest > q.Attempt {
			l.a.Notef("attempt %d of job %s:", newest, q.JobID)
			if of, err = l.membersOf(ctx, q.JobID, newest); err != nil {
				return err
			}
			q.Offset, l.lines = 0, nil
		}
	}
}

// membersOf returns how many logs an attempt has.
func (l *logReader) membersOf(ctx context.Context, id entropy.JobID, attempt int) (of severalLogs, err error) {
	err = l.patience.Do(ctx, func() error {
		j, err := l.service.Job(ctx, id)
		if err != nil {
			return err
		}
		of = severalLogs{attempt, 0}
		for i := range j.Attempts {
			if j.Attempts[i].Number == attempt {
				of.members = len(j.Attempts[i].Members)
			}
		}
		return nil
	})
	return of, err
}

// maxMergedLine is the length in bytes beyond which an unfinished line is written out. Without this limit, a progress
// bar that never writes a newline would be buffered without bound.
const maxMergedLine = 1 << 20

// lineWriter buffers output into complete lines and adds a prefix to each.
type lineWriter struct {
	to     io.Writer // gets whole lines
	prefix string
	rest   []byte
}

// Write implements [io.Writer].
func (w *lineWriter) Write(p []byte) (int, error) {
	w.rest = append(w.rest, p...)
	end := bytes.LastIndexByte(w.rest, '\n') + 1
	err := w.flush(w.rest[:end])
	if w.rest = w.rest[end:]; len(w.rest) > maxMergedLine {
		w.end()
	}
	return len(p), err
}

// end flushes an unterminated last line.
func (w *lineWriter) end() {
	if len(w.rest) > 0 {
		_ = w.flush(append(w.rest, '\n')) // an error means that the reader is gone
		w.rest = nil
	}
}

func (w *lineWriter) flush(lines []byte) error {
	var b bytes.Buffer
	for line := range bytes.Lines(lines) {
		b.WriteString(w.prefix)
		b.Write(line)
	}
	_, err := w.to.Write(b.Bytes())
	return err
}
