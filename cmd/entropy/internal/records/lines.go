package records

import (
	"bufio"
	"errors"
	"io"

	"github.com/entropy-fabric/entropy"
)

// maxSkipped limits the search for the end of an overlong line, since a device such as /dev/zero has no newlines.
const maxSkipped = 256 << 20

// lines is a line reader with pushback.
type lines struct {
	in   *bufio.Reader
	n    int // 1-based number of the next line
	back []line
	err  error // set when a line exceeds maxSkipped; stops all reading

	quiet func() bool // see Options.Quiet
}

type line struct {
	text string
	n    int
	long bool // the line was truncated to MaxValue
}

// next returns the next line without its newline, or io.EOF.
func (l *lines) next() (line, error) {
	if len(l.back) > 0 {
		first := l.back[0]
		l.back = l.back[1:]
		return first, nil
	}
	if l.err != nil {
		return line{}, l.err
	}
	got := line{n: l.n}
	var long []byte
	for size := 0; ; {
		piece, err := l.in.ReadSlice('\n')
		if size += len(piece); size > maxSkipped {
			l.err = entropy.Errorf(entropy.CodeTooLarge, "line %d is longer than %d bytes", l.n, maxSkipped)
			return got, l.err
		}
		if err == nil && long == nil { // fast path: the whole line is in the buffer
			got.text = string(piece[:len(piece)-1])
			l.n++
			return got, nil
		}
		if room := MaxValue - len(long); len(piece) > room {
			piece, got.long = piece[:room], true
		}
		long = append(long, piece...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF) && len(long) > 0:
			got.text = string(long)
			return got, nil
		case err != nil:
			return got, err
		}
		if l.n++; !got.long {
			long = long[:len(long)-1]
		}
		got.text = string(long)
		return got, nil
	}
}

// push unreads lines, keeping their order.
func (l *lines) push(all ...line) { l.back = append(append([]line(nil), all...), l.back...) }

// peek returns the next lines without consuming them: at most n lines and about 1 MiB.
func (l *lines) peek(n int) []string { return l.sample(n, nil) }

// peekAvailable is like peek, but does not wait for an idle stream once it has a line.
func (l *lines) peekAvailable(n int) []string { return l.sample(n, l.quiet) }

func (l *lines) sample(n int, quiet func() bool) (sample []string) {
	var all []line
	for size := 0; len(all) < n && size < 1<<20; {
		if quiet != nil && size > 0 && len(l.back)+l.in.Buffered() == 0 && quiet() {
			break
		}
		next, err := l.next()
		if err != nil {
			break // the next read reports the error
		}
		all, sample = append(all, next), append(sample, next.text)
		size += len(next.text)
	}
	l.push(all...)
	return sample
}

// Read implements io.Reader over the remaining text, for parsers that are not line-based.
func (l *lines) Read(p []byte) (int, error) {
	if len(l.back) == 0 {
		if l.err != nil {
			return 0, l.err
		}
		return l.in.Read(p)
	}
	if l.back[0].long {
		return 0, entropy.Errorf(entropy.CodeTooLarge, "line %d has more than %d bytes", l.back[0].n, MaxValue)
	}
	n := copy(p, l.back[0].text)
	if l.back[0].text = l.back[0].text[n:]; n < len(p) {
		p[n], l.back = '\n', l.back[1:]
		n++
	}
	return n, nil
}
