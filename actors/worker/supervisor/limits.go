package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
)

// Limits is what a run may use of its machine. The zero value leaves it what the machine
// gives. Memory, CPU and Processes are held by the run's control group, as far as the
// kernel has a controller for them there; the rest by the process itself.
type Limits struct {
	Memory    int64          `json:"memory,omitempty"`    // bytes of all its processes together, with the files that they cache; 0: no limit
	CPU       entropy.Amount `json:"cpu,omitempty"`       // its share while others want the processors too; 0: that of one
	Processes int            `json:"processes,omitempty"` // processes and threads at once; 0: no limit
	FileSize  int64          `json:"file_size,omitempty"` // bytes of each file that it writes; 0: no limit
	Tame      bool           `json:"tame,omitempty"`      // no program of it gets another user's rights, as sudo would, and none leaves a core file unasked
}

// controllers are those of the kernel's that hold the runs' groups.
type controllers struct{ Memory, CPU, Processes bool }

// holdings are the limits that a control group has. The zero value is a new group's.
type holdings struct {
	memory int64 // 0: no limit
	weight int   // of its share of the processors; 0: usualWeight
	pids   int   // 0: no limit
}

// usualWeight is the weight of a new control group, and here that of one CPU.
const usualWeight = 100

// holdings returns what a group has to have for l.
func (l *Limits) holdings(by controllers) (h holdings) {
	if by.Memory {
		h.memory = l.Memory
	}
	if by.CPU && l.CPU > 0 && l.CPU != entropy.Unit {
		h.weight = int(min(max(l.CPU*usualWeight/entropy.Unit, 1), 10_000)) // what the kernel takes
	}
	if by.Processes {
		h.pids = l.Processes
	}
	return h
}

// divide lets the kernel hold each group to limits of its own, and returns by which
// controllers. It is not done for workers without limits: from then on runs compete for
// the processors as groups, no longer as processes.
func (c *cgroups) divide() controllers {
	c.division.Do(func() {
		for _, dir := range []string{filepath.Dir(filepath.Dir(c.dir)), filepath.Dir(c.dir), c.dir} {
			if c.occupied = vacate(dir); c.occupied != nil {
				break // with a process in it, the group above the runs' would make theirs unusable
			}
			for _, name := range []string{"+memory", "+cpu", "+pids"} {
				_ = os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte(name), 0) // what is refused is missing below
			}
		}
		b, _ := os.ReadFile(filepath.Join(c.dir, "cgroup.subtree_control"))
		for name := range strings.FieldsSeq(string(b)) {
			c.by.Memory, c.by.CPU, c.by.Processes = c.by.Memory || name == "memory", c.by.CPU || name == "cpu", c.by.Processes || name == "pids"
		}
	})
	return c.by
}

// Lack is why control groups do not hold runs to all of their limits.
type Lack string

// What may be lacking. The empty Lack is that nothing is.
const (
	LackSystem Lack = "system" // the operating system has no control groups
	LackGroups Lack = "groups" // there is no cgroup v2
	LackMixed  Lack = "mixed"  // cgroup v1 has the controllers
	LackRights Lack = "rights" // the worker may not make groups, or was given none of the controllers
	LackRoom   Lack = "room"   // the worker's own processes are where the groups would be
)

// lacks says why runs have no control groups, or these do not hold them to all limits.
func (s *slots) lacks() (Lack, string) {
	s.mu.Lock()
	groups, why := s.cgroups, s.why
	s.mu.Unlock()
	switch {
	case groups == nil && (errors.Is(why, fs.ErrPermission) || errors.Is(why, unix.EROFS)):
		return LackRights, why.Error()
	case groups == nil && errors.Is(why, errors.ErrUnsupported):
		return LackSystem, why.Error()
	case groups == nil && why != nil:
		return LackGroups, why.Error()
	case groups == nil:
		return LackGroups, "cgroups are not available"
	}
	switch by := groups.divide(); {
	case by == controllers{Memory: true, CPU: true, Processes: true}:
		return "", ""
	case groups.occupied != nil:
		return LackRoom, groups.occupied.Error()
	}
	base := filepath.Dir(filepath.Dir(groups.dir))
	if own, _ := os.ReadFile("/proc/self/cgroup"); strings.Contains(string(own), ":memory:") {
		return LackMixed, "cgroup v1 has the controllers that " + base + " would need"
	}
	given, _ := os.ReadFile(filepath.Join(base, "cgroup.controllers"))
	return LackRights, fmt.Sprintf("%s needs the memory, cpu and pids controllers, but was delegated %q", base, strings.TrimSpace(string(given)))
}

// vacate makes sure that a group has no processes of its own, or is the first of all,
// which may. Those in a scope of systemd's that was handed over are put into a part of it:
// a scope, unlike a service, is never started again.
func vacate(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, "cgroup.type")); errors.Is(err, fs.ErrNotExist) {
		return nil // the first
	}
	pids := (&cgroup{path: dir}).pids()
	if len(pids) == 0 {
		return nil
	}
	if !strings.HasSuffix(dir, ".scope") || !marked(dir) {
		return fmt.Errorf("%d processes are directly in the cgroup %s", len(pids), dir)
	}
	part := filepath.Join(dir, "worker")
	if err := os.MkdirAll(part, 0o755); err != nil {
		return err
	}
	for range 10 { // they may be starting others
		for _, pid := range pids {
			_ = os.WriteFile(filepath.Join(part, "cgroup.procs"), []byte(strconv.Itoa(pid)), 0) // one that has ended needs no place
		}
		if pids = (&cgroup{path: dir}).pids(); len(pids) == 0 {
			return nil
		}
	}
	return fmt.Errorf("%d processes remain in the cgroup %s", len(pids), dir)
}

// hold gives the group the limits of its next run. Nothing is written of what it has.
func (g *cgroup) hold(want holdings) (err error) {
	write := func(name, value string) {
		if werr := os.WriteFile(filepath.Join(g.path, name), []byte(value), 0); err == nil {
			err = werr
		}
	}
	if want.memory != g.has.memory {
		whole := "0"
		if want.memory > 0 {
			whole = "1"
		}
		write("memory.oom.group", whole) // half of a job is of no use, and mostly hangs
		write("memory.max", orMax(want.memory))
		swap := "max"
		if want.memory > 0 {
			swap = "0" // else it would go on, slowly, and slow down its neighbors with it
		}
		_ = os.WriteFile(filepath.Join(g.path, "memory.swap.max"), []byte(swap), 0) // it is not there on a kernel without swap
	}
	if want.weight != g.has.weight {
		write("cpu.weight", strconv.Itoa(cmp.Or(want.weight, usualWeight)))
	}
	if want.pids != g.has.pids {
		write("pids.max", orMax(int64(want.pids)))
	}
	if g.has = want; err != nil {
		g.killed.Store(true) // what it has is not known: it is lent to nobody else
	}
	return err
}

func orMax(n int64) string {
	if n == 0 {
		return "max"
	}
	return strconv.FormatInt(n, 10)
}

// inherited returns how much memory earlier runs have left in the group, as files that
// they cached or put into memory.
func (g *cgroup) inherited() int64 { return g.number("memory.current") }

// limit holds a run to its limits, by its control group as far as that can, and returns
// what is left for its process.
func (r *run) limit(b *slot) (bounds, error) {
	l := &r.item.Limits
	if r.box != nil {
		l = new(Limits) // the runtime's client works for others, too; see contain
	}
	if *l == (Limits{}) && (b.cgroup == nil || b.cgroup.has == (holdings{})) {
		return bounds{}, nil
	}
	var by controllers
	if b.cgroup != nil {
		if *l != (Limits{}) {
			by = r.e.groups.divide()
		}
		want := l.holdings(by)
		if want.memory > 0 && b.cgroup.inherited() > want.memory/16 { // that would count against it
			if err := r.e.slots.renew(b); err != nil {
				return bounds{}, err
			}
		}
		if err := b.cgroup.hold(want); err != nil {
			return bounds{}, fmt.Errorf("apply the job's resource limits: %w", err)
		}
	}
	return l.bounds(by), nil
}

// renew gives a slot a control group that nobody has used.
func (s *slots) renew(b *slot) error {
	s.mu.Lock()
	groups := s.cgroups
	s.mu.Unlock()
	if groups == nil {
		return nil // the slot is the last that has one
	}
	g, err := groups.open()
	if err != nil {
		return err
	}
	b.cgroup.close()
	b.cgroup = g
	return nil
}

// marked reports whether systemd has handed a group over to the processes in it.
func marked(dir string) bool {
	for _, name := range []string{"user.delegate", "trusted.delegate"} { // the second is there before systemd 251, for root to see
		var b [8]byte
		if n, err := unix.Getxattr(dir, name, b[:]); err == nil && string(b[:n]) == "1" {
			return true
		}
	}
	return false
}

// overLimit says which of its limits a run has met, from what the kernel has counted
// since it began; "" when it has met none.
func (r *run) overLimit(after memoryBefore) string {
	switch l := &r.item.Limits; {
	case l.Memory > 0 && after.kills > r.memory.kills && after.full > r.memory.full:
		return fmt.Sprintf("out of memory: it exceeded its --mem limit of %s", sizeWords(l.Memory))
	case l.Processes > 0 && after.refused > r.memory.refused:
		return fmt.Sprintf("it reached this worker's limit of %d processes and threads per job and could not start more", l.Processes)
	}
	return ""
}

// sizeWords writes a size as its user did: 2G is "2 GB", 2Gi is "2 GiB".
func sizeWords(n int64) string {
	for _, u := range []struct {
		size int64
		name string
	}{{1 << 40, "TiB"}, {1e12, "TB"}, {1 << 30, "GiB"}, {1e9, "GB"}, {1 << 20, "MiB"}, {1e6, "MB"}} {
		if n >= u.size && n%u.size == 0 {
			return strconv.FormatInt(n/u.size, 10) + " " + u.name
		}
	}
	return bytesWords(n)
}
