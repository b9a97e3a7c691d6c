package listeners

import (
	"errors"
	"io/fs"
	"net/netip"
	"slices"
	"strconv"

	"github.com/prometheus/procfs"
)

const stateListen = 0x0A // TCP_LISTEN

func onPort(port uint16) (found []Socket, err error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	for _, table := range []func() (procfs.NetTCP, error){proc.NetTCP, proc.NetTCP6} { //nolint:staticcheck // netlink is faster, but this runs once per connection
		rows, err := table()
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // IPv6 may be disabled
			return nil, err
		}
		for _, r := range rows {
			if addr, ok := netip.AddrFromSlice(r.LocalAddr); ok && r.St == stateListen && r.LocalPort == uint64(port) {
				found = append(found, Socket{addr, r.UID, r.Inode})
			}
		}
	}
	return found, nil
}

func (s Socket) heldBy(pid int) bool {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return false
	}
	targets, _ := p.FileDescriptorTargets() // a process that cannot be inspected holds nothing
	return slices.Contains(targets, "socket:["+strconv.FormatUint(s.id, 10)+"]")
}
