package fabric

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/files/mountguard"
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
	measure := func() error { _, err := floor.OfStore(dir); return err }
	if !datadir.HasVolume(dir) || !errors.Is(c.volume.Do(volumeTimeout, measure), mountguard.ErrStuck) {
		return nil
	}
	return []service.Alarm{alarms.New(alarms.DiskUnwritable, datadir.Store, "the volume of the file store %s does not respond, so jobs wait for it: "+
		"check its mount and its file server", filepath.Join(dir, datadir.Store))}
}

// addBackupMountAlarm raises an alarm if the mount of the backups does not respond, unless a worker has reported that one.
func (c *Control) addBackupMountAlarm(st *entropy.Status) {
	if !filepath.IsAbs(c.cfg.Backup.To) {
		return
	}
	c.backupMounts.Probe(c.cfg.Backup.To)
	for _, mount := range c.backupMounts.Stuck() {
		known := func(a service.Alarm) bool { return a.Kind == alarms.MountStuck && a.Subject == mount }
		if !slices.ContainsFunc(st.AlarmDetails, known) {
			alarms.Add(st, alarms.New(alarms.MountStuck, mount, "the mount %s does not respond on the control plane, so backups fail", mount))
		}
	}
}
