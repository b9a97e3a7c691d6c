package tunnel

import "sync"

// blockSize is the size of a queue's blocks, and about the most that one write to a connection or a stream carries.
const blockSize = 256 << 10

var blocks = sync.Pool{New: func() any { return new([blockSize]byte) }}

// queue holds bytes in recycled blocks. Bytes stay in place until they are dropped. An empty queue holds no memory.
type queue struct {
	blocks []*[blockSize]byte
	start  int // the offset of the first byte in the first block
	size   int
}

func (q *queue) push(p []byte) {
	for len(p) > 0 {
		end := q.start + q.size
		if end == len(q.blocks)*blockSize {
			q.blocks = append(q.blocks, blocks.Get().(*[blockSize]byte))
		}
		n := copy(q.blocks[end/blockSize][end%blockSize:], p)
		p, q.size = p[n:], q.size+n
	}
}

// at returns the contiguous bytes from an offset, which must be less than the size.
func (q *queue) at(offset int) []byte {
	i := q.start + offset
	piece := q.blocks[i/blockSize][i%blockSize:]
	return piece[:min(len(piece), q.size-offset)]
}

// drop removes the first n bytes.
func (q *queue) drop(n int) {
	q.start, q.size = q.start+n, q.size-n
	for len(q.blocks) > 0 && (q.start >= blockSize || q.size == 0) {
		blocks.Put(q.blocks[0])
		q.blocks[0], q.blocks, q.start = nil, q.blocks[1:], q.start-blockSize
	}
	if q.size == 0 {
		q.start = 0
	}
}
