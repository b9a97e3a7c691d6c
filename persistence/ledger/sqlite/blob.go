package sqlite

import (
	"encoding/binary"
	"errors"
)

// Two BLOB columns share an encoding, a sequence of varints and length-prefixed strings: pack.heads, which holds the
// metadata of events, and tally.counts, which holds step counts that are not yet merged into the statistics.

var errBlob = errors.New("a pack of events, a tally or the history cannot be read")

func appendText(b []byte, text string) []byte {
	return append(binary.AppendVarint(b, int64(len(text))), text...)
}

// decoder reads a blob. After an error it returns zeros.
type decoder struct {
	blob  []byte
	texts string // a copy of blob that backs all returned strings
	at    int
	err   error
}

func newDecoder(blob []byte) decoder { return decoder{blob: blob, texts: string(blob)} }

func (d *decoder) more() bool { return d.at < len(d.blob) }

func (d *decoder) fail() { d.at, d.err = len(d.blob), errBlob }

func (d *decoder) number() int64 {
	v, n := binary.Varint(d.blob[d.at:])
	if d.at += n; n <= 0 {
		d.fail()
	}
	return v
}

// length reads a length prefix, which must not exceed the number of bytes remaining.
func (d *decoder) length() int {
	n := d.number()
	if n < 0 || n > int64(len(d.blob)-d.at) {
		d.fail()
		return 0
	}
	return int(n)
}

func (d *decoder) text() string {
	n := d.length()
	d.at += n
	return d.texts[d.at-n : d.at]
}
