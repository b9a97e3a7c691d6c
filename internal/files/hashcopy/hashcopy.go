// Package hashcopy copies a large stream and hashes it on a second processor.
package hashcopy

import (
	"hash"
	"io"
	"sync"
)

const (
	bufferSize = 256 << 10
	inFlight   = 4
)

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// Copy copies r to w. When it returns, h has received exactly the n bytes that were written,
// also after an error.
func Copy(w io.Writer, h hash.Hash, r io.Reader) (n int64, err error) {
	written, hashed := make(chan []byte, inFlight), make(chan struct{})
	go func() {
		defer close(hashed)
		for b := range written {
			h.Write(b)
			buffers.Put((*[bufferSize]byte)(b[:bufferSize]))
		}
	}()
	defer func() { close(written); <-hashed }()
	for {
		b := buffers.Get().(*[bufferSize]byte)[:]
		k, readErr := fill(r, b)
		k, err := w.Write(b[:k])
		n += int64(k)
		written <- b[:k]
		switch {
		case err != nil:
			return n, err
		case readErr == io.EOF:
			return n, nil
		case readErr != nil:
			return n, readErr
		}
	}
}

// fill is [io.ReadFull], except that it passes on the reader's own error.
func fill(r io.Reader, b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var k int
		k, err = r.Read(b[n:])
		n += k
	}
	return n, err
}
