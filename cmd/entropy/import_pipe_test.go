package main

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// listeningInbox is a fake inbox that sends the number of items in each call on a channel.
type listeningInbox struct {
	inbox
	sent chan int
}

func (in *listeningInbox) IngestFile(ctx context.Context, r analysis.IngestRequest) ([]analysis.IngestResult, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if !r.DryRun {
		in.sent <- len(r.Items)
	}
	return in.inbox.IngestFile(ctx, r)
}

func TestImportFromOpenPipe(t *testing.T) {
	for _, line := range []string{`{"step":"packed"}`, "Dec 31 14:05:06 lab-1 cron[7]: hi"} {
		b, in := newBench(t), &listeningInbox{sent: make(chan int, 10)}
		r, w := io.Pipe()
		b.app.Stdin = r
		b.app.Dial = func(entropy.ClientConfig) (cli.Client, error) { return in, nil }
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan int)
		go func() { ended <- b.app.Run(ctx, rootCommand(b.app), []string{"import", "-"}) }()
		for range 2 {
			io.WriteString(w, line+"\n")
			if n := <-in.sent; n != 1 {
				t.Errorf("%d records were sent while the pipe was open", n)
			}
		}
		io.WriteString(w, line+"\n")
		stop()
		if code := <-ended; code == exitOK || len(in.calls) != 3 {
			t.Errorf("exit code %d after %d calls: %s", code, len(in.calls), b.stderr.String())
		}
		if !strings.Contains(b.stderr.String(), "3 accepted") {
			t.Errorf("the counts are missing: %s", b.stderr.String())
		}
		w.Close()
	}
}

// absentInbox is a fake inbox that is away for three calls after its first batch.
type absentInbox struct{ inbox }

func (in *absentInbox) IngestFile(ctx context.Context, r analysis.IngestRequest) ([]analysis.IngestResult, error) {
	results, err := in.inbox.IngestFile(ctx, r)
	if err == nil && !r.DryRun && len(in.calls) == 1 {
		in.fails = 3
	}
	return results, err
}

// An import that has begun outlasts a slow restart of the control plane.
func TestImportOutlastsARestart(t *testing.T) {
	b, in := newBench(t), new(absentInbox)
	b.app.Stdin = strings.NewReader(strings.Repeat(`{"step":"packed"}`+"\n", 2*entropy.MaxIngest))
	b.app.Dial = func(entropy.ClientConfig) (cli.Client, error) { return in, nil }
	var minutes atomic.Int64
	b.app.Now = func() time.Time { return noon.Add(time.Duration(minutes.Add(1)) * time.Minute) }
	if code := b.run("import", "-"); code != exitOK || !strings.Contains(b.stderr.String(), "reconnected") {
		t.Errorf("exit code %d: %s", code, b.stderr.String())
	}
}
