package study

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// host is a worker's true state, independent of the policy's view.
type host struct {
	Kind
	slots     int // free slots
	cpus, mem entropy.Amount
	gpus      []entropy.Amount // free share of each GPU
	down      int              // number of active outages
}

// cluster holds all workers. With Config.Spread they are merged into one.
type cluster struct {
	hosts []host
	seen  []jobs.Worker // the workers as reported to the policy
	names []entropy.WorkerID
	index map[entropy.WorkerID]int
	total Kind // combined capacity
}

func newCluster(c *Config) *cluster {
	l := &cluster{index: make(map[entropy.WorkerID]int)}
	for _, k := range c.Fleet {
		for range k.Count {
			h := host{Kind: k, slots: k.Slots, cpus: k.CPUs, mem: k.Memory, gpus: slices.Repeat([]entropy.Amount{entropy.Unit}, int(k.GPUs/entropy.Unit))}
			l.hosts = append(l.hosts, h)
			l.total.Slots += k.Slots
			l.total.CPUs += k.CPUs
			l.total.GPUs += k.GPUs
			l.total.Memory += k.Memory
		}
	}
	if c.Spread {
		all := host{Kind: l.total, slots: l.total.Slots, cpus: l.total.CPUs, mem: l.total.Memory,
			gpus: slices.Repeat([]entropy.Amount{entropy.Unit}, int(l.total.GPUs/entropy.Unit))}
		l.hosts = []host{all}
	}
	for i := range l.hosts {
		h := &l.hosts[i]
		r := entropy.Resources{entropy.ResourceCPU: h.CPUs}
		if h.GPUs > 0 {
			r[jobs.ResourceGPU] = h.GPUs
		}
		if h.Memory > 0 {
			r[jobs.ResourceMemory] = h.Memory
		}
		l.names = append(l.names, entropy.WorkerID(cmp.Or(h.Name, string(workerName(i)))))
		l.index[l.names[i]] = i
		l.seen = append(l.seen, jobs.Worker{ID: l.names[i], State: jobs.WorkerAlive, Slots: h.Slots, Resources: r})
	}
	return l
}

// able reports whether a job could run on some worker that is idle.
func (l *cluster) able(j *Job) bool {
	return slices.ContainsFunc(l.hosts, func(h host) bool {
		return j.CPUs <= h.CPUs && j.GPUs <= h.GPUs && (h.Memory == 0 || j.Memory <= h.Memory)
	})
}

// take allocates the resources that a policy chose. It checks that they are free, because the policy may be
// third-party code.
func (l *cluster) take(w int, j *Job, gpus []jobs.GPUShare) error {
	h := &l.hosts[w]
	switch {
	case h.down > 0:
		return fmt.Errorf("%s is down", l.names[w])
	case h.slots < 1:
		return fmt.Errorf("%s has no free slot", l.names[w])
	case h.cpus < j.CPUs:
		return fmt.Errorf("%s has %s CPUs free, the job asks for %s", l.names[w], h.cpus, j.CPUs)
	case h.Memory > 0 && h.mem < j.Memory:
		return fmt.Errorf("%s has %s bytes of memory free, the job asks for %s", l.names[w], h.mem, j.Memory)
	}
	var got entropy.Amount
	for _, g := range gpus {
		if g.Index < 0 || g.Index >= len(h.gpus) || h.gpus[g.Index] < g.Amount {
			return fmt.Errorf("GPU %d of %s is not free", g.Index, l.names[w])
		}
		got += g.Amount
	}
	if got != j.GPUs {
		return fmt.Errorf("the job asks for %s GPUs and gets %s", j.GPUs, got)
	}
	l.hold(w, j, gpus, 1)
	return nil
}

// hold allocates a job's resources if sign is 1, and frees them if it is -1.
func (l *cluster) hold(w int, j *Job, gpus []jobs.GPUShare, sign entropy.Amount) {
	h := &l.hosts[w]
	h.slots -= int(sign)
	h.cpus -= sign * j.CPUs
	h.mem -= sign * j.Memory
	for _, g := range gpus {
		h.gpus[g.Index] -= sign * g.Amount
	}
}
