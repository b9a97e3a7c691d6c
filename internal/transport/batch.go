package transport

import (
	"bytes"
	"encoding/json"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// EncodedList builds a [Request.Body] from a prefix such as `{"jobs":`, the items as an array, and a closing brace.
func EncodedList(start string, items []json.RawMessage) any {
	b := bytes.NewBufferString(start + "[")
	for i, item := range items {
		if i > 0 {
			b.WriteByte(',')
		}
		b.Write(item)
	}
	return encodedBody(append(b.Bytes(), "]}"...))
}

// SplitBodies splits encoded items into batches of at most MaxBatch items and about MaxRequest/2 bytes. A larger item
// gets a batch of its own.
func SplitBodies(items []json.RawMessage) [][]json.RawMessage {
	var parts [][]json.RawMessage
	start, size := 0, 0
	for i, b := range items {
		if i > start && (i-start == core.MaxBatch || size+len(b) > service.MaxRequest/2) {
			parts = append(parts, items[start:i])
			start, size = i, 0
		}
		size += len(b) + 1
	}
	if start < len(items) {
		parts = append(parts, items[start:])
	}
	return parts
}

// Miscount returns the error for a response with the wrong number of results.
func (c *Client) Miscount(want, got int) error {
	return core.Errorf(core.CodeUnknown, "%s answered %d items with %d results", c.Server(), want, got).
		WithHint("check that the client and the control plane run compatible releases")
}
