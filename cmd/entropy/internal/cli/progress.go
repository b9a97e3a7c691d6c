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

// Progress shows on a terminal how far a transfer is. The nil progress shows nothing.
type Progress struct {
	to  io.Writer
	now func() time.Time

	mu           sync.Mutex
	files, bytes int64 // done
	allFiles     int64
	allBytes     int64
	drawn        bool
	next         time.Time // not drawn again before
}

// NewProgress returns nil unless a person is looking.
func (a *App) NewProgress(files int, bytes int64) *Progress {
	if !IsTerminal(a.Stderr) {
		return nil
	}
	return &Progress{to: a.Stderr, now: a.Now, allFiles: int64(files), allBytes: bytes}
}

// Add notes what has arrived, and draws a few times a second.
func (p *Progress) Add(files, bytes int64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files, p.bytes = p.files+files, p.bytes+bytes
	if now := p.now(); now.After(p.next) {
		p.next, p.drawn = now.Add(200*time.Millisecond), true
		if p.allFiles == 0 { // nobody knows how much it will be
			fmt.Fprintf(p.to, "\r\x1b[K%s", human.Size(p.bytes))
			return
		}
		fmt.Fprintf(p.to, "\r\x1b[K%d of %d files, %s of %s [%-*s]", p.files, p.allFiles, human.Size(p.bytes), human.Size(p.allBytes),
			barWidth, strings.Repeat("=", int(min(barWidth*p.bytes/max(p.allBytes, 1), barWidth))))
	}
}

// Watch notes what is read of a file.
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

// Clear makes room for a line of something else.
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
