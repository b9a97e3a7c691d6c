package jobcmd

import (
	"context"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// endedLog serves the same finished log for every query, in chunks of 50,000 bytes.
type endedLog struct {
	cli.Client
	text string
}

func (s endedLog) Log(_ context.Context, q entropy.LogQuery) (entropy.LogChunk, error) {
	size := int64(len(s.text))
	if q.Offset < 0 {
		q.Offset = max(0, size+q.Offset)
	}
	next := min(q.Offset+50_000, size)
	return entropy.LogChunk{Data: []byte(s.text[q.Offset:next]), Next: next, Attempt: 1, EOF: next == size}, nil
}

func TestLastLinesOfBothStreams(t *testing.T) {
	long := strings.Repeat("x", 300_000) + "\n"
	for _, c := range []struct {
		text string
		n    int
		want string
	}{
		{"", 3, ""}, {"a\nb\n", 0, ""}, {"a\nb\n", 1, "b\n"}, {"a\nb", 1, "b"}, {"a\nb\n", 5, "a\nb\n"}, {"\n\n\n", 2, "\n\n"},
		{"a\n" + long + "z\n", 2, long + "z\n"}, {long + long, 3, long + long},
	} {
		for _, follow := range []bool{false, true} {
			var stdout, stderr strings.Builder
			p := newLogPrinter(&cli.App{Stdout: &stdout, Stderr: &stderr}, endedLog{text: c.text}, logsFlags{lines: &c.n, follow: follow, attempt: 1})
			if err := p.job(t.Context(), "j"); err != nil || stdout.String() != c.want || stderr.String() != c.want {
				t.Errorf("last %d of %.20q, follow %v: got %.20q and %.20q, %v", c.n, c.text, follow, stdout.String(), stderr.String(), err)
			}
		}
	}
}
