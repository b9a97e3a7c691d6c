package testbed

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// Host is a simulated machine with its own network, host name, machine ID, boot ID, /tmp, /var/tmp and /dev/shm, which
// last until the test ends. It has no cgroups and cannot reach this machine's network. Hosts share the installed system
// and the bed's directory, including mounts under it. Entropy does not treat that directory as a shared disk, because it
// is not a network file system.
type Host struct {
	*Shell
	Name    string
	Address string // the IP address of its first link

	links    int
	filtered bool // Drop has added rules
}

// setUpHost is the script that prepares a host's new namespaces. The bed's directory is both its working directory and
// $0. The script then keeps the namespaces alive until its standard input is closed. That also happens if the test
// crashes, so no cleanup is needed.
const setUpHost = `mount --make-rslave /
for dir in /tmp /var/tmp /dev/shm; do mount -t tmpfs tmpfs $dir; done
umask 022; mkdir -p "$0"; mount --no-canonicalize --rbind . "$0"
mount -t sysfs -o ro sysfs /sys
tr -d - </proc/sys/kernel/random/uuid >/dev/shm/machine
test ! -e /etc/machine-id || mount --bind /dev/shm/machine /etc/machine-id
echo $1 >/proc/sys/kernel/hostname
ip link set lo up
echo ready; exec cat`

// AddHost adds a host with the next address of 10.77.0.0/24 on the switch br0, and without IPv6.
// It makes the test an integration test that needs root. The host starts with the bed's Account.
func (b *Bed) AddHost(name string) *Host {
	b.TB.Helper()
	b.hosts++
	h := b.AddUnpluggedHost(name)
	h.DisableIPv6()
	h.Plug("br0", fmt.Sprintf("10.77.0.%d/24", b.hosts))
	return h
}

// AddUnpluggedHost is like AddHost, but does not connect the host to a network.
func (b *Bed) AddUnpluggedHost(name string) *Host {
	b.TB.Helper()
	if b.switches == nil {
		testenv.Root(b.TB, "create namespaces")
		testenv.Program(b.TB, "ip")
		testenv.Program(b.TB, "nsenter")
		b.switches = b.isolate("switches")
		b.As(0).Sh(`mount --rbind "$HOME" "$HOME" && mount --make-rshared "$HOME"`) // so that hosts see later mounts
		b.TB.Cleanup(func() { _ = unix.Unmount(b.Dir, unix.MNT_DETACH) })
	}
	h := &Host{Shell: b.isolate(name).As(b.Account), Name: name}
	h.newBootID()
	b.TB.Cleanup(h.killAll)
	return h
}

// isolate creates new namespaces and returns a shell that runs as root in them.
func (b *Bed) isolate(name string) *Shell {
	b.TB.Helper()
	holder := exec.Command("/bin/sh", "-ec", setUpHost, b.Dir, name)
	holder.Dir, holder.Env, holder.Stderr = b.Dir, b.Env, b.TB.Output()
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWUTS}
	in, err := holder.StdinPipe()
	check(b.TB, err)
	out, err := holder.StdoutPipe()
	check(b.TB, err)
	if err := holder.Start(); err != nil {
		testenv.Missing(b.TB, "namespaces cannot be created here: %v", err)
	}
	b.TB.Cleanup(func() {
		_ = in.Close()
		_ = holder.Wait()
	})
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		b.TB.Fatalf("set up host %s: %v", name, err)
	}
	return &Shell{bed: b, holder: holder.Process.Pid}
}

// Plug connects the host's next interface (eth0, eth1, ...) to a switch, with an address such as 10.77.0.1/24.
func (h *Host) Plug(bridge, address string) {
	h.bed.TB.Helper()
	h.bed.switches.Sh(`set -e
		ip link show %[1]s || ip link add %[1]s up type bridge forward_delay 0 mcast_snooping 0
		ip link add p%[2]d-%[3]d type veth peer name eth%[3]d netns %[2]d
		ip link set p%[2]d-%[3]d master %[1]s up`, bridge, h.holder, h.links)
	h.As(0).Sh("ip addr add %s brd + dev eth%d && ip link set eth%[2]d up", address, h.links)
	if h.links++; h.links == 1 {
		h.Address, _, _ = strings.Cut(address, "/")
		h.listen = h.Address + ":7600"
	}
}

// DisableIPv6 turns off IPv6, so that the host cannot bypass a fault in its IPv4 network.
func (h *Host) DisableIPv6() {
	h.bed.TB.Helper()
	h.As(0).Sh("test ! -d /proc/sys/net/ipv6 || echo 1 | tee /proc/sys/net/ipv6/conf/*/disable_ipv6")
}

// Cut disconnects the host's first network link.
func (h *Host) Cut() {
	h.bed.TB.Helper()
	h.bed.switches.Sh("ip link set p%d-0 down", h.holder)
}

// Drop discards the incoming and outgoing packets that match an nftables expression, such as "ip saddr 10.77.0.2".
func (h *Host) Drop(match string) {
	h.bed.TB.Helper()
	testenv.Program(h.bed.TB, "nft")
	h.filtered = true
	for _, hook := range []string{"input", "output"} {
		h.As(0).Sh(`nft 'add table inet cut; add chain inet cut %s { type filter hook %[1]s priority 0; }
			add rule inet cut %[1]s %s drop'`, hook, match)
	}
}

// Heal undoes Cut and Drop.
func (h *Host) Heal() {
	h.bed.TB.Helper()
	h.bed.switches.Sh("ip link set p%d-0 up", h.holder)
	if h.filtered {
		h.filtered = false
		h.As(0).Sh("nft delete table inet cut")
	}
}

// Reboot kills every process of the host, and gives it a new boot ID. Its files stay, also those in /tmp.
func (h *Host) Reboot() {
	h.bed.TB.Helper()
	h.killAll()
	h.newBootID()
}

func (h *Host) newBootID() {
	h.bed.TB.Helper()
	h.As(0).Sh(`cd /proc/sys/kernel/random; cat uuid >/dev/shm/boot && chmod 644 /dev/shm/boot &&
		{ umount -l boot_id; mount --bind /dev/shm/boot boot_id; }`)
}

// killAll kills all processes in the host's UTS namespace except the one that keeps the namespaces alive. It stops
// them all first, so that none reacts to the death of another.
func (h *Host) killAll() {
	own := utsNamespace(h.holder)
	if own == "" {
		h.bed.TB.Fatalf("the namespaces of host %s are gone", h.Name)
	}
	inside := func(pid int) bool { return pid != h.holder && utsNamespace(pid) == own }
	var stopped []int
	for known := -1; known < len(stopped); {
		known = len(stopped)
		dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
		for _, dir := range dirs {
			if pid, _ := strconv.Atoi(filepath.Base(dir)); inside(pid) && !slices.Contains(stopped, pid) {
				_ = syscall.Kill(pid, syscall.SIGSTOP) // it may have ended
				stopped = append(stopped, pid)
			}
		}
	}
	for _, pid := range stopped {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	// Wait only for the processes that were killed, because the test may already be starting new ones on this host.
	await.Until(h.bed.TB, "the end of the processes on "+h.Name, func() bool { return !slices.ContainsFunc(stopped, inside) })
}

// utsNamespace identifies the host of a process. It returns "" if the process has ended.
func utsNamespace(pid int) string {
	namespace, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/uts", pid))
	return namespace
}

// Inside calls f in the host's network namespace. A socket that f opens stays in that namespace.
func (h *Host) Inside(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		fd, err := unix.Open(fmt.Sprintf("/proc/%d/ns/net", h.holder), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err == nil {
			defer unix.Close(fd)
			err = unix.Setns(fd, unix.CLONE_NEWNET)
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// Dial connects from the host to an IP address. It fits the DialContext of an HTTP transport.
func (h *Host) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = h.Inside(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}
