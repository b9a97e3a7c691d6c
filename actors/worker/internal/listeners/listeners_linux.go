package listeners

import (
	"errors"
	"io/fs"
	"net/netip"
	"slices"
	"strconv"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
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
	held := false
	inspect := func() error {
		targets, err := p.FileDescriptorTargets()
		held = slices.Contains(targets, "socket:["+strconv.FormatUint(s.id, 10)+"]")
		return err
	}
	if inspect() == nil && held {
		return true
	}
	// Without CAP_SYS_PTRACE, as under the systemd unit, root must act as a process's owner to see its open files.
	var st syscall.Stat_t
	if syscall.Geteuid() != 0 || syscall.Stat("/proc/"+strconv.Itoa(pid), &st) != nil {
		return false
	}
	owner := runas.Account{UID: int(st.Uid), GID: int(st.Gid)}
	return owner.Do(inspect) == nil && held
}
