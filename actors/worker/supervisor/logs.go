package supervisor

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// outputDelay is how long a job's first output stays in memory before a log file is created. If the job succeeds within
// that time, the output is stored in its exit record instead.
const outputDelay = 150 * time.Millisecond

// logs creates and closes the logs of a run's standard output and standard error.
type logs struct {
	e     *Engine
	item  *StartItem
	place *place
	stop  *stopState
}

func (l *logs) open(stream string) *workspace.Log {
	log := workspace.NewLog(l.place.dir.Log(stream), l.item.MaxLog)
	if l.item.SpoolsOutput {
		log.Delay(outputDelay)
	}
	return log
}

// end closes a run's logs and adds notes about truncation. It returns the write error if output was lost.
func (l *logs) end(x *spool.Exit, b *slot) (lost error) {
	var short jobs.Attachment
	reads := math.MaxInt
	if l.item.Call != nil { // its threads and subprocesses may still be printing
		reads = fullPipeReads
	}
	end := func(p *pipe, name string, whole *[]byte) int64 {
		log := p.detachAfter(reads)
		if x.Completion.Outcome == jobs.OutcomeSucceeded { // diagnosing a failure needs the log files
			*whole = log.Take()
		}
		l.flush(log)
		size := log.Finish() + int64(len(*whole))
		x.Completion.Notes = append(x.Completion.Notes, log.LeftOut(name)...)
		lost = cmp.Or(lost, log.Failed())
		return size
	}
	x.Stdout, x.Stderr = end(b.out, "standard output", &short.Stdout), end(b.err, "standard error", &short.Stderr)
	if len(short.Stdout)+len(short.Stderr) > 0 {
		x.Output = &short
	}
	return lost
}

// flush waits until a log's buffered output has been written. It does not wait if the job was stopped. Nor does it
// wait if the job itself filled the disk: that space is freed only after the job's result is delivered.
func (l *logs) flush(log *workspace.Log) {
	if log.Flush() == nil || l.place.filledDisk() {
		return
	}
	l.e.log.Warn("the worker is out of a resource; the job's output waits in memory",
		slog.String("job_id", string(l.item.Assignment.JobID)), slog.Any("error", log.Flush()))
	ctx, cancel := context.WithTimeout(context.Background(), l.e.shortageWait)
	defer cancel()
	l.stop.interruptible(cancel)
	for log.Flush() != nil {
		l.e.slots.close()
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return
		case <-l.stop.halted:
			return
		case <-l.e.closing:
			return
		}
	}
}
