package healing

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// StateFile is the file in the data directory that preserves brakes across a restart. A brake throttles jobs on a worker where
// they keep failing. The file holds the observations that justify the brakes and remedies, and is removed when there are none.
const StateFile = "brakes.json"

type stateFile struct {
	path    string
	content []byte
	of      *brake.Set // the brakes at the time that the file was last written
	failing bool
}

// Brakes returns the current brakes, which throttle jobs on workers where they keep failing. The result reflects the
// journal's newest commit. Brakes does not block.
func (h *Healer) Brakes() *brake.Set { return h.brakes.Load() }

// publish makes the monitor's current brakes available to [Healer.Brakes]. The caller holds h.mu.
func (h *Healer) publish() { h.brakes.Store(h.monitor.Brakes()) }

// Release stops throttling jobs on a worker that a user has put back into service. If gpu is not nil, it does so only
// for that GPU.
func (h *Healer) Release(w entropy.WorkerID, gpu *jobs.Device) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if gpu != nil {
		h.monitor.ReleaseGPU(w, gpu.Index, time.Now())
	} else {
		h.monitor.Release(w, time.Now())
	}
	h.publish()
}

func (h *Healer) load(path string, now time.Time) (err error) {
	h.state.path = path
	switch h.state.content, err = os.ReadFile(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return h.monitor.Load(h.state.content, now)
}

// save writes the state file if the brakes have changed.
func (h *Healer) save() {
	f, brakes := &h.state, h.Brakes()
	if brakes == f.of {
		return
	}
	h.mu.Lock()
	content := h.monitor.Save()
	h.mu.Unlock()
	var err error
	switch {
	case bytes.Equal(content, f.content):
	case content == nil:
		err = os.RemoveAll(f.path)
	default:
		err = atomicfile.Write(f.path, content, 0o600)
	}
	if err == nil {
		f.content, f.of = content, brakes
	} else if !f.failing {
		h.conf.Logger.Warn("cannot save the brakes; retrying", "error", err)
	}
	f.failing = err != nil
}
