package fabric

import (
	"fmt"

	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// lowDiskAlarms returns an alarm for each disk, this plane's and its standby's, that is near its floor or below it.
func (c *Control) lowDiskAlarms() (all []service.Alarm) {
	advice := floor.Advice
	if len(c.retention.Savings()) > 0 {
		advice += "; entropy status shows what a retention rule would free"
	}
	add := func(subject, owner string, s *floor.Space) {
		if s != nil && s.Low() {
			all = append(all, service.Alarm{Kind: alarms.DiskLow, Subject: subject, Hint: advice,
				Text: fmt.Sprintf("the %s is low on disk space: %s are free, and below %s uploads are refused and results wait on their workers",
					owner, human.Size(s.Free), human.Size(s.Floor))})
		}
	}
	if own, err := floor.OfStore(c.cfg.DataDir); err == nil && datadir.HasVolume(c.cfg.DataDir) {
		add("store", "control plane's file store", &own)
		if rest, err := floor.Measure(c.cfg.DataDir); err == nil && rest.Low() {
			all = append(all, alarms.New(alarms.DiskLow, "", "the control plane is low on disk space for its journal: %s are free in %s",
				human.Size(rest.Free), c.cfg.DataDir))
		}
	} else if err == nil {
		add("", "control plane", &own)
	}
	if c.cfg.pair != nil {
		add("standby", "standby", c.cfg.pair.plane.StandbySpace())
	}
	return all
}

// busStore returns the storage limit of the bus. An embedded server writes its own files, so the floor cannot stop it.
// By default it therefore gets at most a quarter of the disk.
func (c *Control) busStore() int64 {
	const least = 16 << 20
	_, total, _ := system.Disk(c.dir.Join(busDir)) // it may be a disk of its own, or not exist yet
	if total == 0 {
		_, total, _ = system.Disk(c.cfg.DataDir)
	}
	if b := &c.cfg.Bus; b.MaxStore != 0 || b.URL != "" || total == 0 {
		return b.MaxStore
	}
	return min(bus.DefaultMaxStore, max(least, total/4))
}
