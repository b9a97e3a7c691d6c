package worker

import (
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
)

// minPiece is the size in bytes below which uploads are not split.
const minPiece = 16 << 10

// pieceLimit is the maximum size in bytes of one output or artifact upload, learned from a proxy's rejections.
// 0 means that no proxy has rejected one.
type pieceLimit struct{ atomic.Int64 }

// of returns how many of n remaining bytes to send in one request.
func (p *pieceLimit) of(n int64) int64 {
	if limit := p.Load(); limit > 0 {
		return min(n, limit)
	}
	return n
}

// shrinkPieces lowers the size limit for uploads if err shows that a proxy rejected a request of the given size in
// bytes. It reports whether to retry with a smaller piece.
func (n *Node) shrinkPieces(size int64, err error) bool {
	if !errors.Is(err, entropy.ErrProxyLimit) {
		return false
	}
	if size <= minPiece {
		n.pieces.Store(0) // reset the limit, because the proxy may be fixed before the next upload
		return false
	}
	limit := int64(artifactPiece)
	for limit >= size {
		limit /= 2
	}
	if n.pieces.Swap(limit) == 0 {
		n.log.Warn("uploading in smaller pieces", slog.Any("error", err))
	}
	return true
}
