package journeys

import (
	"io"
	"net"
	"strconv"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"
)

// gates holds the functions that open a script's gates, by name. It is stored under gatesKey.
type (
	gates    map[string]func()
	gatesKey struct{}
)

// gate starts a relay that makes a download last for as long as the script needs, or ends that delay.
func gate(ts *testscript.TestScript, negated bool, args []string) {
	all := ts.Value(gatesKey{}).(gates)
	if !negated && len(args) == 2 && args[0] == "-open" && all[args[1]] != nil {
		all[args[1]]()
		return
	}
	if negated || len(args) != 3 {
		ts.Fatalf("usage: gate NAME ADDRESS BYTES | gate -open NAME")
	}
	limit, err := strconv.ParseInt(args[2], 10, 64)
	ts.Check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	ts.Check(err)
	opened := make(chan struct{})
	open := sync.OnceFunc(func() { close(opened) })
	all[args[0]] = open
	ts.Defer(func() { open(); listener.Close() })
	ts.Setenv(args[0], "http://"+listener.Addr().String())
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go relay(client, args[1], limit, opened)
		}
	}()
}

// relay connects a client to an address. After limit bytes from there, it waits until the gate is opened.
func relay(client net.Conn, address string, limit int64, opened <-chan struct{}) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	if _, err := io.CopyN(client, server, limit); err == nil {
		<-opened
		_, _ = io.Copy(client, server)
	}
}
