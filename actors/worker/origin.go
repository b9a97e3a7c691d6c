package worker

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// findOrigin identifies the node's host and data directory. The caller holds the agent's lock.
func (n *Node) findOrigin() (jobs.WorkerOrigin, error) {
	o, err := lockOrigin(n.conf.DataDir)
	if err != nil {
		return o, fmt.Errorf("identify the worker's data directory: %w", err)
	}
	o.MAC = hardwareAddress("/sys/class/net")
	o.Directory, err = filepath.Abs(cmp.Or(n.conf.Home, n.conf.DataDir))
	return o, err
}

// lockOrigin returns the device and inode of the agent's lock file in a state directory.
func lockOrigin(state string) (jobs.WorkerOrigin, error) {
	var st syscall.Stat_t
	if err := syscall.Stat(filepath.Join(state, "agent.lock"), &st); err != nil {
		return jobs.WorkerOrigin{}, err
	}
	return jobs.WorkerOrigin{Device: fmt.Sprint(st.Dev), Inode: fmt.Sprint(st.Ino)}, nil
}

// hardwareAddress returns the lowest permanent address of the physical network interfaces in a
// sysfs directory, or "". Virtual interfaces and random addresses do not survive a reboot.
func hardwareAddress(sysfs string) string {
	devices, _ := filepath.Glob(filepath.Join(sysfs, "*", "device")) // the pattern is valid
	var found []string
	for _, d := range devices {
		read := func(name string) string {
			b, _ := os.ReadFile(filepath.Join(filepath.Dir(d), name)) // an unreadable interface is skipped
			return strings.TrimSpace(string(b))
		}
		const permanent = "0"
		if address := read("address"); address != "" && read("addr_assign_type") == permanent {
			found = append(found, address)
		}
	}
	if len(found) == 0 {
		return ""
	}
	return slices.Min(found)
}

// logRefusal logs a failed registration.
func (n *Node) logRefusal(err error, first bool) {
	if entropy.ErrorCode(err) == entropy.CodeUnavailable && reasons.NameInUse.In(err.Error()) { // see Worker.Admit
		n.log.Warn("another host has this worker's name", slog.Any("error", err))
		return
	}
	n.logCallError("registration failed", explainRefusal(err, first))
}

// refusedBackoff returns the maximum delay before a refused registration is retried. It is short for a conflict on the
// first registration, because after a quick reboot such a conflict clears within seconds.
func refusedBackoff(err error, first bool) time.Duration {
	if first && entropy.ErrorCode(err) == entropy.CodeConflict {
		return 2 * time.Second
	}
	return 30 * time.Second
}
