package bus

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// If the embedded server has much stored data to load, Start returns before the server is ready. The address is known
// immediately, and consumers that are requested in the meantime are created once the server is up.
func TestLargeStoreStartsLate(t *testing.T) {
	t.Parallel()
	goOn := make(chan struct{})
	cfg := Config{Name: "test", Dir: t.TempDir(), Listen: testenv.FreeAddress(t), Later: goOn}
	b := start(t, cfg)
	must(t, b.Health(t.Context())) // a server with a small store is ready immediately
	must(t, b.Publish(t.Context(), SubjectRequested, "before", []byte("{}")))
	b.Close()
	ballast := filepath.Join(cfg.Dir, "ballast")
	must(t, os.WriteFile(ballast, nil, 0o600))
	must(t, os.Truncate(ballast, largeStore))

	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", loopback)
	must(t, err)
	defer l.Close()
	taken := cfg
	taken.Listen = l.Addr().String()
	_, err = Start(t.Context(), taken)
	wantCode(t, err, entropy.CodeUnavailable)

	rebuilt := make(chan bool, 10)
	cfg.Rebuild = func() { rebuilt <- true }
	b = start(t, cfg)
	early := b.Status(t.Context())
	if early.Connected || !strings.Contains(early.Problem, "is starting") {
		t.Errorf("while it starts: %+v", early)
	}
	if other, err := new(net.ListenConfig).Listen(t.Context(), "tcp", early.Address); err == nil {
		other.Close()
		t.Error("another program can take the address meanwhile")
	}
	must(t, b.EnsureCommand(t.Context(), "meanwhile"))
	wantCode(t, b.Publish(t.Context(), SubjectRequested, "early", []byte("{}")), entropy.CodeUnavailable)

	close(goOn)
	b.AwaitStart(t.Context())
	receive(t, "the call to issue orders again", rebuilt)
	must(t, b.Publish(t.Context(), SubjectRequested, "after", []byte("{}")))
	if n := len(stored(t, b, StreamRequested)); n != 2 || b.Addr().String() != early.Address {
		t.Errorf("%d messages at %s, want 2 at %s", n, b.Addr(), early.Address)
	}
	_, err = b.js.Consumer(t.Context(), StreamOrders, CommandConsumer("meanwhile"))
	must(t, err)
}
