package systemd

import (
	"context"
	"net"
	"sync"
)

type (
	readyKey   struct{}
	onReadyKey struct{}
)

// WithNotify returns a context in which [Ready] reports to a socket, the value of NOTIFY_SOCKET. Programs that embed
// Entropy do not use it, so Entropy never reports readiness on their behalf.
func WithNotify(ctx context.Context, socket string) context.Context {
	if socket == "" {
		return ctx
	}
	return context.WithValue(ctx, readyKey{}, sync.OnceFunc(func() {
		if conn, err := net.Dial("unixgram", socket); err == nil {
			defer conn.Close()
			_, _ = conn.Write([]byte("READY=1")) // if this fails, systemd reports that the service never became ready
		}
	}))
}

// OnReady returns a context in which the first [Ready] also calls f, with or without systemd.
func OnReady(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, onReadyKey{}, sync.OnceFunc(f))
}

// Notifies reports whether the process is a service whose start systemd waits for.
func Notifies(ctx context.Context) bool { return ctx.Value(readyKey{}) != nil }

// Ready tells systemd that the service has started; see sd_notify(3). Call it when everything that
// could fail on this host is done, and before waiting for another host.
func Ready(ctx context.Context) {
	for _, key := range []any{onReadyKey{}, readyKey{}} {
		if notify, ok := ctx.Value(key).(func()); ok {
			notify()
		}
	}
}
