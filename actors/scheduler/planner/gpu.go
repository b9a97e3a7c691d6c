package planner

import "github.com/entropy-fabric/entropy"

// inventory takes over the worker's GPUs, all of them free. One that is set aside
// has nothing to give, and owes what is still held of it.
func (n *node) inventory() {
	n.devices = n.worker.GPUs()
	n.gpus = make([]entropy.Amount, len(n.devices))
	n.takes = make(map[*need][]bool)
	for i := range n.gpus {
		if n.devices[i].Why() == "" {
			n.gpus[i] = entropy.Unit
		}
	}
}

// find returns which of the devices a share is of, or −1 if it is no longer there.
func (n *node) find(s entropy.GPUShare) int {
	if i := s.Index; i < len(n.devices) && n.devices[i].Owns(s) { // nearly always
		return i
	}
	for i := range n.devices {
		if n.devices[i].Owns(s) {
			return i
		}
	}
	return -1
}

// will returns which of the worker's devices will do for a need, free or not; nil
// means all.
func (n *node) will(nd *need) []bool {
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

func (n *node) hasGPU(nd *need) bool {
	will, whole := n.will(nd), nd.gpu/entropy.Unit
	for i, free := range n.gpus {
		switch {
		case will != nil && !will[i]:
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

// pickGPUs chooses the GPUs for a need that the worker has room for: whole ones from
// the first on; a fraction from the GPU that has the least left, so that whole ones
// stay whole. GPUs that other programs use come last.
func (n *node) pickGPUs(nd *need) (shares []entropy.GPUShare) {
	if nd.gpu == 0 {
		return nil
	}
	will, best, want := n.will(nd), -1, nd.gpu
	for _, occupied := range [...]bool{false, true} {
		for i, free := range n.gpus {
			switch {
			case will != nil && !will[i], occupied != (n.devices[i].Occupied > 0):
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

func (n *node) share(i int, amount entropy.Amount) entropy.GPUShare {
	return entropy.GPUShare{Index: n.devices[i].Index, UUID: n.devices[i].UUID, Amount: amount}
}
