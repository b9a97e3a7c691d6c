//go:build !linux

package listeners

import (
	"errors"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
)

// onPort lists the sockets that listen on a port, using lsof. Without root, lsof shows only this account's processes.
func onPort(port uint16) (found []Socket, err error) {
	number := strconv.Itoa(int(port))
	out, err := exec.Command("/usr/sbin/lsof", "-nP", "-iTCP:"+number, "-sTCP:LISTEN", "-Fputn").Output()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited { // lsof exits with 1 if it finds nothing
		return nil, err
	}
	var s Socket
	for line := range strings.FieldsSeq(string(out)) {
		switch value := line[1:]; line[0] {
		case 'p':
			s.id, _ = strconv.ParseUint(value, 10, 64)
		case 'u':
			s.uid, _ = strconv.ParseUint(value, 10, 64)
		case 't':
			if s.addr = netip.IPv4Unspecified(); value == "IPv6" {
				s.addr = netip.IPv6Unspecified()
			}
		case 'n':
			if at, err := netip.ParseAddrPort(value); err == nil { // otherwise the value is *:PORT
				s.addr = at.Addr()
			}
			found = append(found, s)
		}
	}
	return found, nil
}

func (s Socket) heldBy(pid int) bool { return s.id == uint64(pid) }
