package step

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// layout describes the nodes, CPUs and GPUs that a step needs.
type layout struct {
	slurm.Shape
	eligible    []int // ranks of the nodes that it may use
	cpusPerTask int
	binding     slurm.Binding
	noGPUs      bool // the step explicitly requested no GPUs
	shared      bool // the step overlaps with others: it reserves nothing and never waits
}

// layout computes a step's layout from its options, with defaults from the job. It fails if the step needs more
// than the job has.
func (j *Job) layout(o slurm.Options) (l layout, err error) {
	if l.eligible, err = j.eligible(o); err != nil {
		return l, err
	}
	nodes, err := o.NodeCount()
	tasks, terr := o.Count("ntasks")
	perTask, cerr := o.Count("cpus-per-task")
	if err := errors.Join(err, terr, cerr); err != nil {
		return l, err
	}
	if nodes > len(l.eligible) {
		return l, fmt.Errorf("the step needs %d nodes, but the job has only %d for it", nodes, len(l.eligible))
	}
	full := maps.Clone(o)
	nodes = cmp.Or(nodes, len(l.eligible))
	if !o.Has("ntasks-per-node") || tasks == 0 {
		full["nodes"] = strconv.Itoa(nodes)
	}
	if all, _ := strconv.Atoi(os.Getenv("SLURM_NTASKS")); tasks == 0 && !o.Has("ntasks-per-node") && all > 0 { // the variable may be unset
		full["ntasks"] = strconv.Itoa(min(all, (all+len(j.Nodes)-1)/len(j.Nodes)*nodes))
	}
	node := j.Nodes[l.eligible[0]]
	if o.Has("ntasks-per-gpu") && tasks == 0 && node.GPUs > 0 { // the GPUs decide the number of tasks
		delete(full, "ntasks")
		if !namesGPUs(o) {
			full["gpus-per-node"] = strconv.Itoa(node.GPUs)
		}
	}
	if l.Shape, err = full.Shape(); err != nil {
		return l, err
	}
	l.cpusPerTask = max(perTask, 1)
	if own, _ := strconv.Atoi(os.Getenv("SLURM_CPUS_PER_TASK")); perTask == 0 && own > 0 && own*l.TasksOn(0) <= node.CPUs { // the variable may be unset
		l.cpusPerTask = own
	}
	if err := l.planGPUs(o, node.GPUs); err != nil {
		return l, err
	}
	l.shared = o.Has("overlap") || o.Has("overcommit") || os.Getenv("SLURM_OVERCOMMIT") != "" || os.Getenv("SLURM_STEP_ID") != ""
	switch {
	case l.Nodes > len(l.eligible):
		return l, fmt.Errorf("the step needs %d nodes, but the job has only %d for it", l.Nodes, len(l.eligible))
	case l.GPUs > node.GPUs:
		return l, fmt.Errorf("the step needs %d GPUs on a node, but the job has %d", l.GPUs, node.GPUs)
	case l.TasksOn(0)*l.cpusPerTask > node.CPUs && !l.shared:
		return l, fmt.Errorf(
			"more processors requested than permitted: the step needs %d on a node, but the job has %d; raise sbatch --ntasks, or use srun --overcommit",
			l.TasksOn(0)*l.cpusPerTask, node.CPUs)
	}
	return l, nil
}

// eligible returns the ranks of the nodes that a step may use.
func (j *Job) eligible(o slurm.Options) (ranks []int, err error) {
	wanted, err := slurm.ExpandHosts(o["nodelist"])
	unwanted, xerr := slurm.ExpandHosts(o["exclude"])
	skip, rerr := strconv.Atoi(cmp.Or(o["relative"], "0"))
	if err := errors.Join(err, xerr, rerr); err != nil {
		return nil, err
	}
	for i, host := range wanted {
		if host == "localhost" { // means this node; the MPI host file of a single-node job uses that name
			wanted[i] = j.Nodes[j.Rank].Name
		} else if j.rankOf(host) < 0 {
			return nil, fmt.Errorf("node %s is not part of the job", host)
		}
	}
	for rank, n := range j.Nodes {
		named := func(host string) bool { return host == n.Name || host == n.Address }
		reachable := j.Rank == 0 || rank == j.Rank // only the first node starts tasks on others
		if reachable && rank >= skip && !slices.ContainsFunc(unwanted, named) && (len(wanted) == 0 || slices.ContainsFunc(wanted, named)) {
			ranks = append(ranks, rank)
		}
	}
	if len(ranks) == 0 {
		return nil, errors.New("the options leave none of the job's nodes for the step")
	}
	return ranks, nil
}

// share is a step's allocation on one node.
type share struct {
	rank int
	gpus []int // positions among the job's GPUs on that node
}

// Steps reserve resources with byte-range locks on the slots file. Byte 0 serializes allocation, and each node has
// one range for its CPUs and one for its GPUs. A process holds its locks until it exits.
const (
	slotRange = 1 << 24
	slotPoll  = 50 * time.Millisecond
)

// slots is the open slots file. Closing it, or any other descriptor of that file, drops all locks.
type slots struct{ file *os.File }

func (s slots) lock(command int, kind int16, start, length int64) error {
	for {
		if err := unix.FcntlFlock(s.file.Fd(), command, &unix.Flock_t{Type: kind, Start: start, Len: length}); err != unix.EINTR {
			return err
		}
	}
}

// take reserves up to n of a node's CPUs or GPUs, out of the given total. Each is one byte of the slots file, in the
// byte range that index selects, and is reserved by locking that byte. It returns the positions that it locked, and
// whether it got all n.
func (s slots) take(index, n, total int) (taken []int, ok bool) {
	first := int64(index+1) * slotRange
	for i := 0; i < total && len(taken) < n; i++ {
		if s.lock(unix.F_SETLK, unix.F_WRLCK, first+int64(i), 1) == nil {
			taken = append(taken, i)
		}
	}
	return taken, len(taken) == n
}

// try reserves the step's CPUs and GPUs on enough nodes, or returns nil and reserves nothing.
func (s slots) try(j *Job, l *layout) (shares []share, err error) {
	for _, rank := range l.eligible {
		node := &j.Nodes[rank]
		_, hasCPUs := s.take(2*rank, l.TasksOn(len(shares))*l.cpusPerTask, node.CPUs)
		gpus, hasGPUs := s.take(2*rank+1, l.GPUs, node.GPUs)
		if hasCPUs && hasGPUs {
			shares = append(shares, share{rank, gpus})
		} else if err := s.lock(unix.F_SETLK, unix.F_UNLCK, int64(2*rank+1)*slotRange, 2*slotRange); err != nil {
			return nil, err
		}
		if len(shares) == l.Nodes {
			return shares, nil
		}
	}
	return nil, s.lock(unix.F_SETLK, unix.F_UNLCK, slotRange, 0)
}

// allocate waits until enough of the job's CPUs and GPUs are free of other steps, and reserves them.
func (s slots) allocate(j *Job, l *layout) (shares []share, err error) {
	if l.shared {
		gpus := firstGPUs(l.GPUs)
		for _, rank := range l.eligible[:l.Nodes] {
			shares = append(shares, share{rank, gpus})
		}
		return shares, nil
	}
	if err := s.lock(unix.F_SETLKW, unix.F_WRLCK, 0, 1); err != nil {
		return nil, err
	}
	for shares, err = s.try(j, l); shares == nil && err == nil; shares, err = s.try(j, l) {
		time.Sleep(slotPoll)
	}
	return shares, errors.Join(err, s.lock(unix.F_SETLK, unix.F_UNLCK, 0, 1))
}

// nextStep allocates a step ID, using the size of a file as the counter.
func (j *Job) nextStep() (int, error) {
	f, err := os.OpenFile(j.Dir+"/count", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	_, err = f.WriteString(".")
	end, serr := f.Seek(0, 1)
	return int(end) - 1, errors.Join(err, serr)
}
