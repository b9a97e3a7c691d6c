// Package delta encodes a JSON text as its differences from a similar one, the base.
//
// A delta is a copy of the text in which each long substring that also occurs in the base is replaced by
// "\x01OFFSET,LENGTH;". Valid JSON never contains that control character. The format is stored, and must not change.
package delta

import (
	"strconv"
	"strings"
)

const (
	copyMark = "\x01"
	block    = 16 // the minimum length of a replaced part, in bytes
)

// Encoder encodes texts as deltas against a fixed base text. It is safe for concurrent use.
type Encoder struct {
	base   string
	blocks map[string]int // the offsets of the aligned blocks that occur only once
}

// NewEncoder returns an Encoder for the given base text. It indexes the text so that matching parts can be found quickly.
func NewEncoder(base string) *Encoder {
	e := &Encoder{base: base, blocks: make(map[string]int, len(base)/block)}
	for at := len(base)/block*block - block; at >= 0; at -= block {
		e.blocks[base[at:at+block]] = at
	}
	for at := 0; at+block <= len(base); at++ { // drop blocks that repeat, because they would give short matches in the wrong place
		if first, found := e.blocks[base[at:at+block]]; found && first != at {
			delete(e.blocks, base[at:at+block])
		}
	}
	return e
}

// Append encodes a JSON text as a delta against the encoder's base, and appends the delta to out.
func (e *Encoder) Append(out, text []byte) []byte {
	for i := 0; i+block <= len(text); {
		at, found := e.blocks[string(text[i:i+block])]
		if !found {
			i++
			continue
		}
		for i > 0 && at > 0 && text[i-1] == e.base[at-1] {
			i, at = i-1, at-1
		}
		n := commonPrefix(text[i:], e.base[at:])
		out = strconv.AppendInt(append(append(out, text[:i]...), copyMark...), int64(at), 10)
		out = append(strconv.AppendInt(append(out, ','), int64(n), 10), ';')
		text, i = text[i+n:], 0
	}
	return append(out, text...)
}

func commonPrefix(a []byte, b string) (n int) {
	const stride = 128
	end := min(len(a), len(b))
	for n+stride <= end && string(a[n:n+stride]) == b[n:n+stride] {
		n += stride
	}
	for n < end && a[n] == b[n] {
		n++
	}
	return n
}

// Apply reconstructs the original text from a base and a delta. It returns false if the delta is malformed or refers
// to bytes outside the base.
func Apply(base, delta string) (text string, ok bool) {
	parts := make([]string, 0, 16)
	for {
		literal, rest, more := strings.Cut(delta, copyMark)
		if parts = append(parts, literal); !more {
			return strings.Join(parts, ""), true
		}
		offset, rest, _ := strings.Cut(rest, ",")
		length, rest, closed := strings.Cut(rest, ";")
		at, err1 := strconv.Atoi(offset)
		n, err2 := strconv.Atoi(length)
		if !closed || err1 != nil || err2 != nil || at < 0 || n < 0 || n > len(base)-at {
			return "", false
		}
		parts, delta = append(parts, base[at:at+n]), rest
	}
}
