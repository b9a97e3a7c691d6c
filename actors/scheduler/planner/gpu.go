package planner

import "github.com/entropy-fabric/entropy"

// inventory resets the worker's GPUs to free. A GPU that is out of service has no capacity, so its free amount
// goes negative while leases still hold it.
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

// find returns the index of the device that a share belongs to, or −1 if the device is gone.
func (n *node) find(s entropy.GPUShare) int {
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

func (n *node) hasGPU(nd *need) bool {
	will, whole := n.suitableDevices(nd), nd.gpu/entropy.Unit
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

// pickGPUs chooses the GPUs for a need that fits the worker. Whole GPUs are taken in index order. A fraction goes
// to the GPU with the least capacity left, to avoid fragmentation. GPUs that other programs use come last.
func (n *node) pickGPUs(nd *need) (shares []entropy.GPUShare) {
	if nd.gpu == 0 {
		return nil
	}
	will, best, want := n.suitableDevices(nd), -1, nd.gpu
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
