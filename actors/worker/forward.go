package worker

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/listeners"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// forward connects a tunnel to a loopback port on which the job listens. It returns an error only if it cannot
// establish the connection.
func (n *Node) forward(ctx context.Context, conn io.ReadWriteCloser, o *jobs.TunnelOrder) error {
	pids, err := n.processesOf(ctx, o.AssignmentID)
	if err != nil {
		return err
	}
	var stranger *listeners.Socket
	for _, host := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()} {
		local, other, err := dialOwn(ctx, netip.AddrPortFrom(host, uint16(o.Port)), pids)
		switch {
		case err != nil:
			return entropy.Errorf(entropy.CodeUnavailable, "cannot tell which process listens on port %d of its worker: %v", o.Port, err)
		case local != nil:
			_ = tunnel.Carry(conn, local) // both ends notice a broken connection themselves
			return nil
		case other != nil:
			stranger = other
		}
	}
	if stranger != nil {
		return entropy.Errorf(entropy.CodeConflict, "port %d of its worker is held by %s, not by this job", o.Port, n.holderOf(ctx, stranger)).
			WithHint("have the job listen on another port; its output may say which one it has chosen instead")
	}
	return entropy.Errorf(entropy.CodeUnavailable, "nothing is listening on port %d of its worker", o.Port).
		WithHint("check that the program is running and listens on 127.0.0.1 or on all addresses")
}

// dialOwn connects to an address if only the processes in pids listen on it. If another process listens there, it
// returns that process's socket instead. If nothing listens, all results are nil.
func dialOwn(ctx context.Context, at netip.AddrPort, pids []int) (net.Conn, *listeners.Socket, error) {
	before, err := listeners.At(at)
	if err != nil || len(before) == 0 {
		return nil, nil, err
	}
	if i := slices.IndexFunc(before, func(s listeners.Socket) bool { return !s.HeldBy(pids) }); i >= 0 {
		return nil, &before[i], nil
	}
	local, err := new(net.Dialer).DialContext(ctx, "tcp", at.String())
	if err != nil {
		return nil, nil, nil //nolint:nilerr // it no longer listens, or not for this IP version
	}
	after, err := listeners.At(at) // another process may have bound the port meanwhile
	if i := slices.IndexFunc(after, func(s listeners.Socket) bool { return !slices.Contains(before, s) && !s.HeldBy(pids) }); i >= 0 || err != nil {
		local.Close()
		if err != nil {
			return nil, nil, err
		}
		return nil, &after[i], nil
	}
	return local, nil, nil
}

// processesOf returns the processes of a running assignment.
func (n *Node) processesOf(ctx context.Context, id entropy.AssignmentID) ([]int, error) {
	if n.handlers != nil && n.slots.runningOn(n.handlers)[id] != "" {
		return []int{os.Getpid()}, nil
	}
	c, err := n.exec.connected(ctx)
	if err != nil {
		return nil, err
	}
	return c.Processes(ctx, id)
}

// holderOf describes a socket's owner. It does not identify another job, which may belong to another tenant.
func (n *Node) holderOf(ctx context.Context, s *listeners.Socket) string {
	for id := range n.slots.runningOn(n.exec) {
		if pids, err := n.processesOf(ctx, id); err == nil && s.HeldBy(pids) {
			return "another job"
		}
	}
	return "a program of account " + s.Account()
}
