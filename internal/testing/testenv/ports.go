package testenv

import (
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

// FreePort hands out the portCount ports that start at firstPort, and uses the next portCount ports as locks. Both
// ranges are below the ports that the kernel assigns automatically.
const firstPort, portCount = 20_000, 6_000

// FreePort reserves a loopback port until the test ends, so that it stays free while nothing listens on it. It holds a
// UDP socket on port+portCount as a lock, which keeps other tests, in any process, from choosing the same port.
func FreePort(t testing.TB) int {
	t.Helper()
	for range 100 {
		port := firstPort + rand.IntN(portCount)
		lock, err := net.ListenPacket("udp", loopback(port+portCount))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = lock.Close() })
		if l, err := net.Listen("tcp", loopback(port)); err == nil && l.Close() == nil {
			return port
		}
	}
	t.Fatalf("no port from %d to %d is free", firstPort, firstPort+portCount-1)
	return 0
}

// FreeAddress returns 127.0.0.1 with a [FreePort].
func FreeAddress(t testing.TB) string {
	t.Helper()
	return loopback(FreePort(t))
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }
