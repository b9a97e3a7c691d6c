package fabric

import (
	"context"
	"path/filepath"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// volumeTimeout is how long a status waits for the file store's own volume.
const volumeTimeout = 5 * time.Second

// watchVolume returns an error once the file store's own volume is no longer mounted, or nil when ctx ends. The control
// plane must then stop, because the store's lock and its database belong to the old mount.
func (c *Control) watchVolume(ctx context.Context) error {
	if !datadir.HasVolume(c.cfg.DataDir) {
		<-ctx.Done()
	}
	for retry.Sleep(ctx, time.Second) == nil {
		if err := datadir.CheckVolume(c.cfg.DataDir); err != nil {
			return err
		}
	}
	return nil
}

// hungVolumeAlarms returns an alarm if the file store's own volume does not respond, as when its file server is down. Any
// other call that measures the volume would then hang.
func (c *Control) hungVolumeAlarms() []service.Alarm {
	dir := c.cfg.DataDir
	if !datadir.HasVolume(dir) || c.volume.responds(func() { _, _ = floor.OfStore(dir) }) { // an error is a response
		return nil
	}
	return []service.Alarm{alarms.New(alarms.DiskUnwritable, datadir.Store, "the volume of the file store %s does not respond, so jobs wait for it: "+
		"check its mount and its file server", filepath.Join(dir, datadir.Store))}
}

// volumeProbe makes one call at a time, because each call to a hung volume blocks a thread.
type volumeProbe struct {
	mu   sync.Mutex
	done chan struct{} // closed when the running call returns; nil if there is none
}

// responds starts call unless one is running, and reports whether that returns within volumeTimeout.
func (p *volumeProbe) responds(call func()) bool {
	p.mu.Lock()
	if p.done == nil {
		p.done = make(chan struct{})
		go func() {
			call()
			p.mu.Lock()
			defer p.mu.Unlock()
			close(p.done)
			p.done = nil
		}()
	}
	done := p.done
	p.mu.Unlock()
	select {
	case <-done:
		return true
	case <-time.After(volumeTimeout):
		return false
	}
}
