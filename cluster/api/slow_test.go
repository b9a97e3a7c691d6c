package api_test

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves S-5 attack 21: two thousand connections that never finish their request do not block other clients, and the
// server closes each of them.
func TestThousandsOfSlowConnections(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	w, _ := memoryWorld(t)
	slow := make([]net.Conn, 2000)
	for i := range slow {
		c, err := net.Dial("tcp", strings.TrimPrefix(w.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		slow[i] = c
		fmt.Fprintf(c, "GET /v1/status HTTP/1.1\r\nHost: localhost\r\nX: ")
	}
	for range 100 {
		w.want(request{method: "GET", path: "/v1/status", token: w.admin}, 200)
	}
	for i, c := range slow {
		if err := c.SetReadDeadline(time.Now().Add(await.Within(30 * time.Second))); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, c); err != nil && !strings.Contains(err.Error(), "reset") {
			t.Fatalf("connection %d is still open: %v", i, err)
		}
	}
}
