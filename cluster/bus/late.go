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

// After a crash, the embedded server rereads every recently written stream (recoverFullState in its filestore.go),
// which takes two seconds per million messages. Jobs do not need the bus, so a server with a large store starts
// in the background while the control plane is already serving.

// largeStore is the store size on disk, in bytes, from which the server starts in the background.
const largeStore = 32 << 20

var errStarting = errors.New("it is reading its streams")

// sizeAtLeast reports whether the files under dir total at least the given size.
func sizeAtLeast(dir string, bytes int64) bool {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error { // the server reports unreadable files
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

// postpone defers the server's start, and listens on its address meanwhile, so that an address conflict is reported at
// once. The address is released when the start begins, and stays free until the server has read its store.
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

// startLate starts the postponed server and waits for the connection. If that fails, [Bus.watch] tries again.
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
		b.setProblem(err)
		return
	}
	waiting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for turn := b.reopenSignal(); !b.nc.IsConnected() && waiting.Err() == nil; turn = b.reopenSignal() {
		select {
		case <-turn:
		case <-waiting.Done():
		}
	}
	if ctx.Err() == nil {
		b.repair(ctx)
		go b.cfg.Rebuild() // publish the orders that failed during startup without waiting for their next retry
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
