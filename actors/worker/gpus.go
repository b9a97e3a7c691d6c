package worker

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/device"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Values of Config.ShowGPUs, which controls whether a job that requested no GPU can see the node's GPUs.
const (
	ShowGPUsAuto   = "auto"
	ShowGPUsAlways = "always"
	ShowGPUsNever  = "never"
)

// gpus caches the node's GPU inventory. A scan can hang on an unresponsive device, so scans run in their own
// goroutine, one at a time.
type gpus struct {
	finder device.Finder
	log    *slog.Logger
	held   func() []jobs.GPUShare // returns the shares of the node's assignments

	patience time.Duration // hungAfter, except in tests

	mu       sync.Mutex
	found    *device.Inventory // nil before the first scan
	at       time.Time         // when that scan began
	unseen   []jobs.GPUShare   // what jobs held during that scan, so that it could not see other programs there
	scanning chan struct{}     // closed when the current scan ends; nil if none is running

	registered []jobs.Device // as last sent to the control plane
}

// scan returns the inventory from a scan that began no earlier than since. If the scan fails or ctx ends first,
// it returns the last known inventory.
func (g *gpus) scan(ctx context.Context, since time.Time) *device.Inventory {
	for range 2 { // the first round may join a scan that began too early
		g.mu.Lock()
		if g.found != nil && !g.at.Before(since) {
			defer g.mu.Unlock()
			return g.found
		}
		if g.scanning == nil {
			g.scanning = make(chan struct{})
			go g.find(g.scanning)
		}
		done := g.scanning
		g.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return g.seen()
}

// hungAfter is how long a scan may take before the GPUs count as lost and get no more jobs.
const hungAfter = 30 * time.Second

func (g *gpus) find(done chan struct{}) {
	began := time.Now()
	hung := time.AfterFunc(g.patience, func() { // a program that hangs in the driver cannot be killed, so Find may never return
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.scanning == done && g.found != nil {
			g.found, g.at = g.found.Unanswered(), time.Time{}
		}
	})
	found, err := g.finder.Find(context.Background())
	var held []jobs.GPUShare
	if err == nil && len(found.Devices()) > 0 {
		held = g.measure(found)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	hung.Stop()
	g.scanning = nil
	close(done)
	if err != nil {
		g.log.Warn("cannot query the GPUs", slog.Any("error", err))
		return
	}
	if doubt := found.Doubt(); doubt != "" && g.found == nil {
		g.log.Warn("information about this node's GPUs is incomplete", slog.String("cause", doubt))
	}
	g.found, g.at, g.unseen = found, began, held
}

// measure records how much of each GPU is used by programs other than jobs. It reads the jobs' shares before and
// after the query, so that a job that starts or ends meanwhile is not mistaken for such a program. It returns those shares.
func (g *gpus) measure(found *device.Inventory) []jobs.GPUShare {
	ctx, cancel := context.WithTimeout(context.Background(), loadEvery/2)
	defer cancel()
	held := g.held()
	loads := g.finder.Load(ctx, found)
	held = append(held, g.held()...)
	found.Occupy(loads, func(d jobs.Device) bool { return slices.ContainsFunc(held, d.Owns) })
	return held
}

// missed reports whether the last scan could not see other programs on any of the GPUs, because a job held it.
func (g *gpus) missed(shares []jobs.GPUShare) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(shares, func(s jobs.GPUShare) bool {
		return s.Amount == entropy.Unit && slices.ContainsFunc(g.unseen, s.Same)
	})
}

func (g *gpus) seen() *device.Inventory {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.found
}

// freshGPUs is how old the last GPU scan may be when a job is given a GPU. If it is older, the worker scans again.
const freshGPUs = 10 * time.Second

// examineFailures checks the node after a job has failed, and tells the job's owner if one of its GPUs is faulty.
func (n *Node) examineFailures(ctx context.Context, exits []spool.Exit) {
	now := time.Now()
	for i := range exits {
		c := &exits[i].Completion
		if c.Outcome == jobs.OutcomeFailed {
			n.recheck()
		}
		shares := n.slots.gpusOf(c.AssignmentID)
		if c.Outcome != jobs.OutcomeFailed || len(shares) == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, freshGPUs/2)
		found := n.gpus.scan(ctx, now).Devices()
		cancel()
		for _, d := range found {
			if d.Fault != "" && slices.ContainsFunc(shares, d.Owns) && len(c.Notes) < jobs.MaxNotes {
				c.Notes = append(slices.Clip(c.Notes), d.String()+" of the worker is faulty: "+d.Fault)
			}
		}
	}
}

// firstGPUs scans for GPUs at startup. If the scan is slow, watchGPUs picks up its result later.
func (n *Node) firstGPUs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*startTimeout)
	defer cancel()
	n.gpus.scan(ctx, time.Time{})
}

// devices returns the detected GPUs, truncated to the configured count. It returns nil if more are configured than
// were detected.
func (n *Node) devices() []jobs.Device {
	found := n.gpus.seen().Devices()
	told, ok := n.conf.Resources[jobs.ResourceGPU]
	switch {
	case !ok:
		return found
	case int(told/entropy.Unit) <= len(found):
		return found[:told/entropy.Unit]
	}
	return nil
}

// register records the devices of a registration.
func (g *gpus) register(devices []jobs.Device) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.registered = devices
}

// gpusGone reports whether any of an assignment's GPUs is lost, has a new fault, or has more use by other programs than the
// control plane knows of.
func (n *Node) gpusGone(ctx context.Context, a *jobs.Assignment) bool {
	if !slices.ContainsFunc(a.GPUs, func(s jobs.GPUShare) bool { return s.UUID != "" }) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, acceptBudget(a)/2)
	defer cancel()
	age := min(freshGPUs, n.conf.probe)
	if n.gpus.missed(a.GPUs) { // in a sweep, this is the only moment when no job holds the GPU
		age = 0
	}
	devices := n.gpus.scan(ctx, time.Now().Add(-age)).Devices()
	devices = slices.DeleteFunc(devices, func(d jobs.Device) bool { return n.gpus.newlyFaulty(d) || n.gpus.newlyOccupied(d) })
	return slices.ContainsFunc(a.GPUs, func(s jobs.GPUShare) bool {
		return !slices.ContainsFunc(devices, func(d jobs.Device) bool { return d.Owns(s) && !d.Lost && d.Occupied < jobs.OccupiedLimit })
	})
}

// newlyFaulty reports whether a device has a fault that the control plane does not know yet.
func (g *gpus) newlyFaulty(d jobs.Device) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return d.Fault != "" && !slices.ContainsFunc(g.registered, func(r jobs.Device) bool { return r.UUID == d.UUID && r.Fault == d.Fault })
}

// newlyOccupied reports whether other programs use more of a device than the control plane knows.
func (g *gpus) newlyOccupied(d jobs.Device) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.registered, func(r jobs.Device) bool { return r.UUID == d.UUID && r.Occupied < d.Occupied })
}

// grant returns the settings that give an assignment access to its GPUs.
func (n *Node) grant(a *jobs.Assignment) device.Grant {
	found, runtime := n.gpus.seen(), ""
	if r := n.runtime(); r != nil && a.Spec.Image != "" && !r.LetsGPUsIn() {
		runtime = r.Kind
	}
	return found.Grant(a.GPUs, n.showsGPUs(found), runtime)
}

// showsGPUs reports whether jobs that requested no GPU can see the node's GPUs.
func (n *Node) showsGPUs(found *device.Inventory) bool {
	return n.conf.ShowGPUs == ShowGPUsAlways || n.conf.ShowGPUs == ShowGPUsAuto && len(found.Devices()) == 1
}

// hiddenGPUs returns a warning if a job's CUDA_VISIBLE_DEVICES is overridden because it requested no GPU.
func (n *Node) hiddenGPUs(a *jobs.Assignment) string {
	const name = "CUDA_VISIBLE_DEVICES"
	if g := n.grant(a); len(a.GPUs) > 0 || a.Spec.Env[name] == "" || !g.Sets(name) {
		return ""
	}
	return "the job sees no GPU because it requested none: " + name + "=" + a.Spec.Env[name] + " has no effect; submit it with --gpus 1"
}

// watchGPUs rescans the GPUs periodically. If one disappears, returns or changes health, the node registers again.
// Running jobs are not affected.
func (s *session) watchGPUs() {
	g := s.n.gpus
	tick := time.NewTicker(s.n.conf.probe)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		age := 4 * s.n.conf.probe // do not scan on every tick, because a scan wakes sleeping GPUs
		if slices.ContainsFunc(s.n.devices(), func(d jobs.Device) bool { return d.Occupied > 0 || d.Fault != "" }) {
			age = 0
		}
		ctx, cancel := context.WithTimeout(s.ctx, hungAfter+time.Second)
		g.scan(ctx, time.Now().Add(-age))
		cancel()
		g.mu.Lock()
		before := g.registered
		g.mu.Unlock()
		if now := s.n.devices(); !slices.Equal(now, before) {
			s.n.log.Info("the GPUs have changed; the worker registers again", slog.Int("before", len(before)), slog.Int("now", len(now)))
			s.end(errChanged)
			return
		}
	}
}
