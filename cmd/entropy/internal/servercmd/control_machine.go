//go:build linux && cgo

package servercmd

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/dirid"
)

// machineIdentity distinguishes a machine from its clones. It omits the host name and the machine ID,
// because a clone may keep them and the original may change them.
type machineIdentity struct {
	Addresses []string `json:"addresses"` // the hardware addresses of all interfaces
	Permanent []string `json:"permanent"` // the hardware addresses that a reboot cannot change
	Directory string   `json:"directory"` // an inode number and creation time, which change when files are copied
}

// identifyMachine describes this machine and one of its directories. It omits what it cannot read.
func identifyMachine(dir string) (id machineIdentity) {
	if d, err := dirid.Of(dir); err == nil {
		id.Directory = fmt.Sprint(d.Inode, d.Born)
	}
	interfaces, _ := net.Interfaces()
	for _, i := range interfaces {
		if len(i.HardwareAddr) != 6 {
			continue
		}
		id.Addresses = append(id.Addresses, i.HardwareAddr.String())
		assigned, _ := os.ReadFile(filepath.Join("/sys/class/net", i.Name, "addr_assign_type"))
		if string(assigned) == "0\n" && hasVendorPrefix(i.HardwareAddr) { // 0 is NET_ADDR_PERM
			id.Permanent = append(id.Permanent, i.HardwareAddr.String())
		}
	}
	return id
}

// hasVendorPrefix reports whether a MAC address was assigned by a vendor or by QEMU. Other locally administered
// addresses do not count, because some firmware generates a new one at each boot.
func hasVendorPrefix(address net.HardwareAddr) bool {
	return address[0]&2 == 0 || strings.HasPrefix(address.String(), "52:54:00:")
}

// differsFrom reports whether two identities evidently belong to different machines. A missing value does not count as
// a difference.
func (id machineIdentity) differsFrom(other machineIdentity) bool {
	copied := id.Directory != "" && other.Directory != "" && id.Directory != other.Directory
	return allReplaced(id.Permanent, other.Permanent) || copied && allReplaced(id.Addresses, other.Addresses)
}

func allReplaced(a, b []string) bool {
	return len(a) > 0 && len(b) > 0 && !slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
