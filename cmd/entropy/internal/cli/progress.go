package cli

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/human"
)

const barWidth = 20

// logInterval is the shortest time before and between the lines that replace a progress bar in a file or pipe.
const logInterval = 10 * time.Second

// Progress draws a transfer's progress bar on a terminal. A nil *Progress draws nothing.
type Progress struct {
	to   io.Writer
	now  func() time.Time
	verb string // if set, lines that begin with it replace the bar

	mu           sync.Mutex
	files, bytes int64 // transferred so far
	allFiles     int64
	allBytes     int64
	logged       int64 // the bytes in the last line
	drawn        bool
	next         time.Time // earliest time of the next redraw
}

// NewProgress returns a progress bar for the given totals, or nil if stderr is not a terminal.
func (a *App) NewProgress(files int, bytes int64) *Progress {
	if !IsTerminal(a.Stderr) {
		return nil
	}
	return &Progress{to: a.Stderr, now: a.Now, allFiles: int64(files), allBytes: bytes}
}

// NewLoggedProgress is like NewProgress on a terminal. Elsewhere, a long transfer prints up to ten lines that begin with
// verb, such as "uploaded".
func (a *App) NewLoggedProgress(verb string, files int, bytes int64) *Progress {
	if p := a.NewProgress(files, bytes); p != nil {
		return p
	}
	return &Progress{to: a.Stderr, now: a.Now, verb: verb, allBytes: bytes, next: a.Now().Add(logInterval)}
}

// Add records transferred files and bytes.
func (p *Progress) Add(files, bytes int64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files, p.bytes = p.files+files, p.bytes+bytes
	p.draw()
}

// Set replaces the transferred bytes and their total.
func (p *Progress) Set(bytes, total int64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes, p.allBytes = bytes, total
	p.draw()
}

// draw redraws the bar, at most five times a second, or prints a line if one is due. The caller holds mu.
func (p *Progress) draw() {
	switch now := p.now(); {
	case !now.After(p.next):
	case p.verb == "":
		p.next, p.drawn = now.Add(200*time.Millisecond), true
		fmt.Fprint(p.to, "\r\x1b[K"+p.bar())
	case p.bytes-p.logged > p.allBytes/10:
		p.next, p.logged = now.Add(logInterval), p.bytes
		fmt.Fprintf(p.to, "entropy: %s %s of %s\n", p.verb, human.Size(p.bytes), human.Size(p.allBytes))
	}
}

// bar formats the progress, without the totals that are unknown.
func (p *Progress) bar() string {
	if p.allFiles == 0 && p.allBytes == 0 {
		return human.Size(p.bytes)
	}
	filled := strings.Repeat("=", int(min(barWidth*max(p.bytes, 0)/max(p.allBytes, 1), barWidth)))
	bar := fmt.Sprintf("%s of %s [%-*s]", human.Size(p.bytes), human.Size(p.allBytes), barWidth, filled)
	if p.allFiles == 0 {
		return bar
	}
	return fmt.Sprintf("%d of %d files, %s", p.files, p.allFiles, bar)
}

// Watch wraps r so that reading from it advances the bar.
func (p *Progress) Watch(r io.Reader) io.Reader {
	if p == nil {
		return r
	}
	return watched{r, p}
}

type watched struct {
	io.Reader
	p *Progress
}

func (w watched) Read(b []byte) (int, error) {
	n, err := w.Reader.Read(b)
	w.p.Add(0, int64(n))
	return n, err
}

// Clear erases the bar, so that other output can use the line.
func (p *Progress) Clear() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.drawn {
		p.drawn, p.next = false, time.Time{}
		fmt.Fprint(p.to, "\r\x1b[K")
	}
}
