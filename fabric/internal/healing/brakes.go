package healing

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// StateFile is the file in the data directory that keeps the brakes over a restart. It exists only while there is evidence to keep.
const StateFile = "brakes.json"

type stateFile struct {
	path    string
	content []byte
	of      *brake.Set // the brakes at the time that the file was last written
	failing bool
}

// Brakes returns the brakes as of the newest commit. It does not block.
func (h *Healer) Brakes() *brake.Set { return h.brakes.Load() }

// publish makes the monitor's current brakes available to [Healer.Brakes]. The caller holds h.mu.
func (h *Healer) publish() { h.brakes.Store(h.monitor.Brakes()) }

// Release lifts the brakes of a worker that a person has resumed, or only those of gpu if that is not nil.
func (h *Healer) Release(w entropy.WorkerID, gpu *entropy.Device) {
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
