// Package listeners finds out which processes listen on a TCP port of this machine.
package listeners

import (
	"net/netip"
	"os/user"
	"slices"
	"strconv"
)

// Socket is a listening TCP socket.
type Socket struct {
	addr netip.Addr
	uid  uint64
	id   uint64 // on Linux its inode; on macOS the process that holds it
}

// At returns the sockets that could accept a connection to an address.
func At(at netip.AddrPort) ([]Socket, error) {
	all, err := onPort(at.Port())
	if err != nil {
		return nil, err
	}
	// The kernel prefers the exact address, then the wildcard of the same IP version.
	wanted := []netip.Addr{at.Addr(), netip.IPv6Unspecified()}
	if at.Addr().Is4() {
		wanted = slices.Insert(wanted, 1, netip.IPv4Unspecified())
	}
	for _, addr := range wanted {
		if found := slices.DeleteFunc(slices.Clone(all), func(s Socket) bool { return s.addr.Unmap() != addr }); len(found) > 0 {
			return found, nil
		}
	}
	return nil, nil
}

// HeldBy reports whether one of the processes has the socket open.
func (s Socket) HeldBy(pids []int) bool { return slices.ContainsFunc(pids, s.heldBy) }

// Account returns the name of the account that owns the socket, or its UID if the name is unknown.
func (s Socket) Account() string {
	id := strconv.FormatUint(s.uid, 10)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}
