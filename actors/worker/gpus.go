package worker

import (
	"context"
	"log/slog"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/device"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
)

// Which GPUs a job sees that asked for none; see Config.ShowGPUs.
const (
	ShowGPUsAuto   = "auto"
	ShowGPUsAlways = "always"
	ShowGPUsNever  = "never"
)

// gpus is what the node knows of its devices. A look may hang as long as a device
// does not answer, so that it has a goroutine of its own and there is one at a time.
type gpus struct {
	finder device.Finder
	log    *slog.Logger
	held   func() []entropy.GPUShare // by the node's assignments

	mu      sync.Mutex
	found   *device.Inventory // nil before the first look
	at      time.Time         // when that began
	looking chan struct{}     // closed when the look under way ends; nil: there is none

	registered []entropy.Device // that the fabric was told of
	old        bool             // the control plane knows no devices
}

// look returns the devices by a look that began at a time or later, or, when it fails
// or ctx ends first, as they were last seen.
func (g *gpus) look(ctx context.Context, since time.Time) *device.Inventory {
	for range 2 { // the first may find a look under way that began before
		g.mu.Lock()
		if g.found != nil && !g.at.Before(since) {
			defer g.mu.Unlock()
			return g.found
		}
		if g.looking == nil {
			g.looking = make(chan struct{})
			go g.find(g.looking)
		}
		done := g.looking
		g.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return g.seen()
}

func (g *gpus) find(done chan struct{}) {
	began := time.Now()
	found, err := g.finder.Find(context.Background())
	if err == nil && len(found.Devices()) > 0 {
		g.measure(found)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.looking = nil
	close(done)
	if err != nil {
		g.log.Warn("cannot query the GPUs; assuming that they are unchanged", slog.Any("error", err))
		return
	}
	if doubt := found.Doubt(); doubt != "" && g.found == nil {
		g.log.Warn("information about this node's GPUs is incomplete", slog.String("cause", doubt))
	}
	g.found, g.at = found, began
}

// measure notes how much of each device other programs use. A job that starts or ends
// during the query must not be taken for one.
func (g *gpus) measure(found *device.Inventory) {
	ctx, cancel := context.WithTimeout(context.Background(), loadEvery/2)
	defer cancel()
	held := g.held()
	loads := g.finder.Load(ctx, found)
	held = append(held, g.held()...)
	found.Occupy(loads, func(d entropy.Device) bool { return slices.ContainsFunc(held, d.Owns) })
}

func (g *gpus) seen() *device.Inventory {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.found
}

// freshGPUs is how old a look may be when a job gets a device.
const freshGPUs = 10 * time.Second

// blameGPUs looks at the devices when a job that had one has failed, and tells its
// owner if one of them is not well.
func (n *Node) blameGPUs(ctx context.Context, exits []spool.Exit) {
	now := time.Now()
	for i := range exits {
		c := &exits[i].Completion
		shares := n.slots.gpusOf(c.AssignmentID)
		if c.Outcome != entropy.OutcomeFailed || len(shares) == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, freshGPUs/2)
		found := n.gpus.look(ctx, now).Devices()
		cancel()
		for _, d := range found {
			if d.Fault != "" && slices.ContainsFunc(shares, d.Owns) && len(c.Notes) < entropy.MaxNotes {
				c.Notes = append(slices.Clip(c.Notes), d.String()+" of the worker is faulty: "+d.Fault)
			}
		}
	}
}

// firstGPUs looks for the devices when the node starts. What takes longer is found by
// watchGPUs.
func (n *Node) firstGPUs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*startTimeout)
	defer cancel()
	n.gpus.look(ctx, time.Time{})
}

// devices returns the node's GPUs: what was found, or as many of them as its owner
// says. Of more than there are nothing is known.
func (n *Node) devices() []entropy.Device {
	found := n.gpus.seen().Devices()
	told, ok := n.conf.Resources[entropy.ResourceGPU]
	switch {
	case !ok:
		return found
	case int(told/entropy.Unit) <= len(found):
		return found[:told/entropy.Unit]
	}
	return nil
}

// gpuCount returns how many GPUs the node offers, if its owner does not say it. A
// control plane that knows no devices is told only of those that are well.
func (n *Node) gpuCount() (count entropy.Amount) {
	n.gpus.mu.Lock()
	old := n.gpus.old
	n.gpus.mu.Unlock()
	for _, d := range n.devices() {
		if !old || d.Fault == "" {
			count += entropy.Unit
		}
	}
	return count
}

// register notes which devices the fabric is told of, and returns them.
func (g *gpus) register(devices []entropy.Device) []entropy.Device {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.registered = devices; g.old {
		return nil
	}
	return devices
}

var unknownField = regexp.MustCompile(`(devices|occupied): there is no such field`)

// unknown reports whether a registration was refused by a control plane of an older
// release, which knows no devices: the next goes without.
func (g *gpus) unknown(err error) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.old || entropy.ErrorCode(err) != entropy.CodeInvalid || !unknownField.MatchString(err.Error()) {
		return false
	}
	g.old = true
	g.log.Warn("the control plane runs an older release: jobs cannot request a GPU model")
	return true
}

// gpusGone reports whether an assignment owns a GPU that no program reaches, or that other programs fill.
func (n *Node) gpusGone(ctx context.Context, a *entropy.Assignment) bool {
	if !slices.ContainsFunc(a.GPUs, func(s entropy.GPUShare) bool { return s.UUID != "" }) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, acceptBudget(a)/2)
	defer cancel()
	devices := n.gpus.look(ctx, time.Now().Add(-min(freshGPUs, n.conf.probe))).Devices()
	return slices.ContainsFunc(a.GPUs, func(s entropy.GPUShare) bool {
		return !slices.ContainsFunc(devices, func(d entropy.Device) bool { return d.Owns(s) && !d.Lost && d.Occupied < entropy.OccupiedLimit })
	})
}

// grant returns what an assignment gets of the node's devices.
func (n *Node) grant(a *entropy.Assignment) device.Grant {
	found, runtime := n.gpus.seen(), ""
	if r := n.runtime(); r != nil && a.Spec.Image != "" && !r.LetsGPUsIn() {
		runtime = r.Kind
	}
	return found.Grant(a.GPUs, n.showsGPUs(found), runtime)
}

// showsGPUs reports whether jobs that asked for none see the node's.
func (n *Node) showsGPUs(found *device.Inventory) bool {
	return n.conf.ShowGPUs == ShowGPUsAlways || n.conf.ShowGPUs == ShowGPUsAuto && len(found.Devices()) == 1
}

// hiddenGPUs says that a job asked for no GPU and names some all the same, "" if it
// does not or may see them.
func (n *Node) hiddenGPUs(a *entropy.Assignment) string {
	const name = "CUDA_VISIBLE_DEVICES"
	if g := n.grant(a); len(a.GPUs) > 0 || a.Spec.Env[name] == "" || !g.Sets(name) {
		return ""
	}
	return "the job sees no GPU because it requested none: " + name + "=" + a.Spec.Env[name] + " has no effect; submit it with --gpus 1"
}

// watchGPUs looks at the devices again and again. When one has vanished, returned or
// changed its health the node registers again; what runs is not touched.
func (s *session) watchGPUs() {
	g := s.n.gpus
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.old = false // the control plane may be another in the next session
	}()
	tick := time.NewTicker(s.n.conf.probe)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		age := 4 * s.n.conf.probe // not always: it wakes GPUs that sleep
		if slices.ContainsFunc(s.n.devices(), func(d entropy.Device) bool { return d.Occupied > 0 }) {
			age = 0
		}
		g.look(s.ctx, time.Now().Add(-age))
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
