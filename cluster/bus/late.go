package bus

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
)

// After a crash the embedded server reads all messages of a stream that was written lately
// (recoverFullState in its filestore.go): two seconds for a million. Jobs need no bus, so a
// server with a large store starts while the control plane serves.

// largeStore is the size of such a store, in bytes on the disk.
const largeStore = 32 << 20

var errStarting = errors.New("it is reading its streams")

// holds reports whether the files below dir have at least so many bytes.
func holds(dir string, bytes int64) bool {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error { // the server reports what cannot be read
		if bytes <= 0 {
			return fs.SkipAll
		}
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			bytes -= info.Size()
		}
		return err
	})
	return bytes <= 0
}

// postpone takes the address of the server, and keeps it until the server starts. One that is
// taken is an error at once. The server reads its store before it listens, and the address is free meanwhile.
func (e *embedded) postpone(ctx context.Context) error {
	if e.cfg.Listen != "" {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", e.cfg.Listen)
		if err != nil {
			return entropy.Errorf(entropy.CodeUnavailable, "cannot start the embedded bus: %v", err).WithHint("check that the address %s is free", e.cfg.Listen)
		}
		e.reserved, e.port = l, l.Addr().(*net.TCPAddr).Port
	}
	e.starting.Store(true)
	return nil
}

// starting reports whether the first start of an embedded server is postponed or under way.
func (b *Bus) starting() bool { return b.embedded != nil && b.embedded.starting.Load() }

// startLate starts the postponed server and waits for the connection. If that fails, watch tries again.
func (b *Bus) startLate(ctx context.Context) {
	defer close(b.started)
	select {
	case <-b.cfg.Later:
	case <-ctx.Done():
		return
	}
	b.cfg.Logger.Info("the bus reads its streams; jobs go on meanwhile")
	err := b.embedded.restart()
	b.embedded.starting.Store(false)
	if err != nil {
		b.note(err)
		return
	}
	waiting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for turn := b.current(); !b.nc.IsConnected() && waiting.Err() == nil; turn = b.current() {
		select {
		case <-turn:
		case <-waiting.Done():
		}
	}
	if ctx.Err() == nil {
		b.mend(ctx)
		go b.cfg.Rebuild() // orders that found no bus need not wait for their next try
	}
}

// AwaitStart blocks while the embedded server reads a large store. It reports false when ctx ends first.
func (b *Bus) AwaitStart(ctx context.Context) bool {
	select {
	case <-b.started:
		return true
	case <-ctx.Done():
		return false
	}
}
