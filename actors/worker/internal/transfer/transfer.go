// Package transfer measures the progress of downloads that several jobs may be waiting for.
package transfer

import (
	"context"
	"sync"
)

// Meter counts the bytes of a download, including those of the downloads that it waits for. Bytes that are already
// cached count as done. The zero value is ready for use, and its methods may be called from any goroutine.
type Meter struct {
	mu          sync.Mutex
	done, total int64
	parts       []*Meter
}

type meterKey struct{}

// With returns a context whose downloads count toward m.
func With(ctx context.Context, m *Meter) context.Context {
	return context.WithValue(ctx, meterKey{}, m)
}

// Of returns the meter of a context, or a new one if it has none.
func Of(ctx context.Context) *Meter {
	if m, ok := ctx.Value(meterKey{}).(*Meter); ok {
		return m
	}
	return new(Meter)
}

// Reset sets the counts, and forgets the included downloads.
func (m *Meter) Reset(done, total int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done, m.total, m.parts = done, total, nil
}

// Add counts n bytes as done.
func (m *Meter) Add(n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done += n
}

// Write counts the bytes of p as done.
func (m *Meter) Write(p []byte) (int, error) {
	m.Add(int64(len(p)))
	return len(p), nil
}

// Include makes another download a part of this one.
func (m *Meter) Include(part *Meter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.parts = append(m.parts, part)
}

// Bytes returns the progress. The total grows if the parts turn out to be larger than expected.
func (m *Meter) Bytes() (done, total int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, part := range m.parts {
		partDone, partTotal := part.Bytes()
		done, total = done+partDone, total+partTotal
	}
	return m.done + done, max(m.total, total)
}
