package planner

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// inventory resets the worker's GPUs to free. A GPU that is out of service has no capacity, so its free amount
// goes negative while leases still hold it.
func (n *node) inventory() {
	n.devices = n.worker.GPUs()
	n.gpus = make([]entropy.Amount, len(n.devices))
	n.takes = make(map[*need][]bool)
	n.occupied = false
	for i := range n.gpus {
		if n.devices[i].Why() == "" {
			n.gpus[i], n.occupied = entropy.Unit, n.occupied || n.devices[i].Occupied > 0
		}
	}
}

// find returns the index of the device that a share belongs to, or −1 if the device is gone.
func (n *node) find(s jobs.GPUShare) int {
	if i := s.Index; i < len(n.devices) && n.devices[i].Owns(s) { // fast path: the GPUs have not been renumbered
		return i
	}
	for i := range n.devices {
		if n.devices[i].Owns(s) {
			return i
		}
	}
	return -1
}

// suitableDevices reports for each of the worker's devices whether it suits a need, free or not. Nil means that all do.
func (n *node) suitableDevices(nd *need) []bool {
	if len(n.worker.Devices) == 0 && !nd.Picky() {
		return nil
	}
	which, known := n.takes[nd]
	if !known {
		which = make([]bool, len(n.devices))
		for i := range which {
			which[i] = nd.Takes(n.worker, &n.devices[i])
		}
		n.takes[nd] = which
	}
	return which
}

// tooFull reports whether other programs leave less of a device's memory than a need asks for.
func tooFull(d *jobs.Device, nd *need) bool {
	if d.Occupied == 0 || nd.GPUMemory == 0 {
		return false
	}
	rest := jobs.Device{Memory: d.Memory / 100 * int64(100-d.Occupied)}
	return !rest.Suits("", nd.GPUMemory)
}

// takesOccupied reports whether a group's job would get a GPU on the worker that other programs use. The second result is
// false if the job does not fit.
func (n *node) takesOccupied(g *group) (occupied, fits bool) {
	i := n.fits(g.needs)
	if i < 0 {
		return false, false
	}
	return slices.ContainsFunc(n.pickGPUs(&g.needs[i]), func(s jobs.GPUShare) bool { return n.devices[n.find(s)].Occupied > 0 }), true
}

// prefersIdleGPU reports whether a job would share a GPU with other programs on worker n, and need not on another worker.
func (p *Planner) prefersIdleGPU(n *node, g *group) bool {
	if !n.occupied || g.gpus == 0 || g.nodes != nil || g.name.refused {
		return false
	}
	occupied, _ := n.takesOccupied(g)
	return occupied && slices.ContainsFunc(p.roomy, func(o *node) bool {
		if !o.eligible(g) || o.reserved != nil || slices.Contains(g.failedOn, o.worker.ID) || p.slowFor(o, g) != nil {
			return false
		}
		occupied, fits := o.takesOccupied(g)
		return fits && !occupied
	})
}

func (n *node) hasGPU(nd *need) bool {
	will, whole := n.suitableDevices(nd), nd.gpu/entropy.Unit
	for i, free := range n.gpus {
		switch {
		case will != nil && !will[i], tooFull(&n.devices[i], nd):
		case nd.gpu < entropy.Unit && free >= nd.gpu:
			return true
		case nd.gpu >= entropy.Unit && free == entropy.Unit:
			if whole--; whole == 0 {
				return true
			}
		}
	}
	return false
}

// pickGPUs chooses the GPUs for a need that fits the worker. Whole GPUs are taken in index order. A fraction goes
// to the GPU with the least capacity left, to avoid fragmentation. GPUs that other programs use come last.
func (n *node) pickGPUs(nd *need) (shares []jobs.GPUShare) {
	if nd.gpu == 0 {
		return nil
	}
	will, best, want := n.suitableDevices(nd), -1, nd.gpu
	for _, occupied := range [...]bool{false, true} {
		for i, free := range n.gpus {
			switch {
			case will != nil && !will[i], occupied != (n.devices[i].Occupied > 0), tooFull(&n.devices[i], nd):
			case nd.gpu < entropy.Unit && free >= nd.gpu:
				if best < 0 || free < n.gpus[best] && n.devices[i].Occupied <= n.devices[best].Occupied {
					best = i
				}
			case nd.gpu >= entropy.Unit && free == entropy.Unit && want > 0:
				shares = append(shares, n.share(i, entropy.Unit))
				want -= entropy.Unit
			}
		}
	}
	if best >= 0 {
		shares = append(shares, n.share(best, nd.gpu))
	}
	return shares
}

func (n *node) share(i int, amount entropy.Amount) jobs.GPUShare {
	return jobs.GPUShare{Index: n.devices[i].Index, UUID: n.devices[i].UUID, Amount: amount}
}
