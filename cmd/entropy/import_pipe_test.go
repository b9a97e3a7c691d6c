package main

import (
	"context"
	"io"
	"strings"
	"testing"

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
