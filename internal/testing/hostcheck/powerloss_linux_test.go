package hostcheck

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// poweredHosts have their data directory on a disk that can lose power.
var poweredHosts = []string{"a", "b", "w1"}

// diskOptions are mount options that keep ext4 from committing its journal in the background.
const diskOptions = "loop,noinit_itable,commit=600"

// addDisks puts each data directory on an ext4 file system of its own.
func (p *pairLab) addDisks() {
	testenv.Program(p.T, "mkfs.ext4", "/usr/sbin/mkfs.ext4")
	for _, name := range poweredHosts {
		p.root(`cd %s; truncate -s 4G %s.disk; PATH=$PATH:/usr/sbin mkfs.ext4 -q -m 0 -E root_owner=%d:%[3]d %[2]s.disk; mkdir %[2]s
			mount -o %[4]s %[2]s.disk %[2]s; rmdir %[2]s/lost+found; chmod 700 %[2]s; sync -f %[2]s`, p.Dir, name, testbed.Nobody, diskOptions)
		p.Cleanup(func() { p.root("umount -l %s/%s", p.Dir, name) })
	}
}

// losePower stops all disks at once without flushing their caches, kills every process, and remounts the disks.
// Processes started afterwards see a new boot ID.
func (p *pairLab) losePower() {
	for _, c := range p.running {
		c.Signal(unix.SIGSTOP)
	}
	for _, name := range poweredHosts {
		p.failDisk(name)
	}
	for name := range p.running {
		p.kill(name)
	}
	for _, h := range p.hosts {
		h.Reboot()
	}
	for _, name := range poweredHosts {
		p.remount(name)
	}
}

// failDisk drops what a disk has cached, and makes it return I/O errors.
func (p *pairLab) failDisk(name string) { shutDownDisk(p.T, p.Dir+"/"+name) }

func shutDownDisk(t *testing.T, mountPoint string) {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN
	dir, err := os.Open(mountPoint)
	must(t, err)
	must(t, unix.IoctlSetPointerInt(int(dir.Fd()), shutdown, noLogFlush))
	must(t, dir.Close())
}

// remount mounts a copy of a failed disk, because other mount namespaces keep the original alive.
func (p *pairLab) remount(name string) {
	p.root(`cd %s; umount -l %s; cp --sparse=always %[2]s.disk copy; mv copy %[2]s.disk; mount -o %s %[2]s.disk %[2]s`, p.Dir, name, diskOptions)
}

// records returns the failover state that the control planes and the witness have stored. From the witness's file it takes
// only the latest permission for a control plane to serve alone, because the rest of that file changes with the workload.
func (p *pairLab) records() string {
	return p.Read("a/pair.json") + p.Read("b/pair.json") + fmt.Sprint(p.granted())
}

// granted returns the highest pairing number (see pairLab.pairing) for which the witness w1 has allowed one control
// plane to continue without the other.
func (p *pairLab) granted() (pairing int) {
	var r struct {
		Grants map[string]struct{ Pairing int }
	}
	json.Unmarshal([]byte(p.Read("w1/witness.json")), &r)
	for _, g := range r.Grants {
		pairing = max(pairing, g.Pairing)
	}
	return pairing
}

// pairing returns the latest pairing number that a control plane has stored. The number rises each time the two control
// planes become primary and standby again.
func (p *pairLab) pairing(host string) int {
	var r struct{ Pairing int }
	json.Unmarshal([]byte(p.Read(host+"/pair.json")), &r)
	return r.Pairing
}

// outputSurvives checks that job output survives a power cut at a time when only the worker knows that two jobs have
// succeeded. Only brief jobs with little output have it stored with their result. One of these jobs prints too much for
// that and the other runs too long, so their output is in separate log files.
func (p *pairLab) outputSurvives() {
	lengths := []int{3, 5000}
	for _, n := range lengths {
		p.until(`entropy submit --id lines%d -- sh -c 'echo 1; until test -e $0/go; do sleep 0.05; done; seq 2 %[1]d' $PWD`, n)
		p.until("entropy logs lines%d | grep -x 1", n)
	}
	p.kill("a", "b")
	p.Sh("touch go")
	for _, n := range lengths {
		p.until(`grep -a '"exit":{"completion":{[^}]*"lines%d"' w1/worker-state/spool.log`, n)
	}
	p.Sh("sync w1/worker-state/spool.log")
	p.losePower()
	p.up(poweredHosts...)
	p.paired()
	for _, n := range lengths {
		if out, err := p.try("entropy wait lines%d && seq %[1]d >want && entropy logs lines%[1]d 2>/dev/null | cmp - want", n); err != nil {
			p.Errorf("the output of %d lines is incomplete: %s", n, out)
		}
	}
}

// All hosts repeatedly lose power, and with it their unflushed data, under load. Some power cuts come during normal
// operation. The others each follow one step of a failover, or of the failed control plane's return as standby. Nothing
// acknowledged is lost, and one control plane serves.
func unflushedDataLost(t *testing.T) {
	p := wiredPairLab(t, true, "")
	p.addDisks()
	p.form()
	finish := p.load([]stormPiece{stormWork[0], stormWork[4], stormWork[5], stormWork[9], shortJobs})
	poll := time.NewTicker(200 * time.Microsecond)
	defer poll.Stop()
	for round, changes := range []int{1, 0, 2, 3, 4, 5, 0, 1, 2, 3, 4, 5}[:testenv.Count(3, 12)] {
		other, victim := p.paired()
		id := fmt.Sprint("before", round)
		p.note(id)
		if changes > 0 && round < 6 {
			victim, other = p.killPrimary()
		} else if changes > 0 {
			p.kill(victim)
		}
		seen, returned := p.records(), false
		for limit := await.Context(t, 90*time.Second); changes > 0; {
			if <-poll.C; limit.Err() != nil {
				t.Fatalf("round %d: the records no longer change: %s", round, seen)
			}
			now := p.records()
			if now != seen {
				seen, changes = now, changes-1
			} else if !returned && p.role(other) == "alone" {
				p.up(victim)
				returned = true
			} else if returned && p.role(victim) == "standby" && p.role(other) == "primary" && p.pairing(victim) == p.pairing(other) {
				break // already paired again: one poll covered two state changes
			}
		}
		p.losePower()
		t.Logf("round %d: after the power cut a is %s and b is %s", round, p.role("a"), p.role("b"))
		if p.role("a") == "alone" && p.role("b") == "alone" {
			t.Fatal("both planes are alone")
		}
		p.up(poweredHosts...)
		p.has(id)
	}
	finish()
	p.outputSurvives()
}

// All hosts stop after the witness has granted a takeover, and before the standby has recorded it.
// The old primary serves again until the witness returns. The late failover then loses nothing.
func lateGrant(t *testing.T) {
	p := newPairLab(t, true, "")
	p.note("before")
	primary, standby := p.killPrimary()
	p.signal("w1", unix.SIGSTOP)
	host, pairing := p.hosts[standby].As(0), p.pairing(standby)
	host.Sh("mount --bind %s/pair.json %[1]s/pair.json", standby) // the standby cannot replace its record while that is a mount point
	p.signal("w1", unix.SIGCONT)
	await.Until(t, "the grant", func() bool { return p.granted() == pairing })
	p.kill(standby, "w1")
	host.Sh("umount %s/pair.json", standby)
	p.up(primary, standby)
	p.note("between")
	p.up("w1")
	await.Until(t, "the next pairing", func() bool {
		p.has("before", "between")
		return p.pairing(primary) > pairing
	})
	p.until("entropy events --type failover.completed | grep cause=")
}
