package jobcmd

import (
	"fmt"
	"io"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// tally shows on a terminal how many of several things are done. The nil tally shows
// nothing.
type tally struct {
	to    io.Writer
	all   int
	drawn bool
}

// newTally returns nil unless a person is looking and there are several.
func newTally(a *cli.App, all int) *tally {
	if all < 2 || !cli.IsTerminal(a.Stderr) {
		return nil
	}
	return &tally{to: a.Stderr, all: all}
}

func (t *tally) note(done int) {
	if t != nil {
		t.drawn = true
		fmt.Fprintf(t.to, "\r\x1b[K%-20s %d of %d finished", cli.Bar(float64(done), float64(t.all), 20), done, t.all)
	}
}

func (t *tally) clear() {
	if t != nil && t.drawn {
		t.drawn = false
		fmt.Fprint(t.to, "\r\x1b[K")
	}
}
