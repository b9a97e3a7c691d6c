package fabric

import (
	"cmp"
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/cluster/telemetry"
)

// statusTimeout bounds how long the status waits for the bus: it is most asked for
// when something is wrong.
const statusTimeout = 2 * time.Second

// lateAfter is how long a sink may be behind before it is an alarm.
const lateAfter = 2 * time.Minute

// refusedAfter is lateAfter for a sink that returns errors.
const refusedAfter = 20 * time.Second

// service is the fabric, with what only the wiring sees in its status: the bus, the
// outbox and the ledger.
type service struct {
	*actors.System
	control *Control
}

// Status implements [entropy.Service].
func (s service) Status(ctx context.Context) (entropy.Status, error) {
	st, err := s.System.Status(ctx)
	if err != nil {
		return st, err
	}
	if err := s.control.history.LoadRates(ctx, s.control.journal.EachRate); err != nil {
		st.Alarms = append(st.Alarms, "the job counts of the last hour omit the time before the start: "+err.Error())
	}
	st.Rates = s.control.history.Rates()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	c := s.control
	st.Remedies, st.Alarms = c.remedies(), append(st.Alarms, c.healingAlarms(ctx)...)
	if st.DeadItems, err = c.ledger.CountDead(ctx); err != nil {
		st.Alarms = append(st.Alarms, "cannot read the ledger: "+err.Error())
	}
	why, stuck := c.disk.alarm(c.cfg.DataDir)
	if why != "" && !st.ReadOnly {
		st.Alarms = append(st.Alarms, why)
	}
	stuck = stuck || st.ReadOnly // what follows from it is no alarm of its own
	for _, r := range c.Outbox() {
		st.Relays = append(st.Relays, entropy.RelayStatus{Sink: r.Name, Lag: r.Lag, LagSeconds: r.LagFor.Seconds(), Problem: r.Problem})
		if (r.LagFor > lateAfter || r.LagFor > refusedAfter && r.Problem != "") && !stuck {
			st.Alarms = append(st.Alarms, "the "+r.Name+" is "+r.LagFor.Round(time.Second).String()+" behind the journal: "+cmp.Or(r.Problem, "events arrive faster than it can accept them"))
		}
	}
	st.Disk = c.disk.status(c.cfg.DataDir, time.Now())
	if d := st.Disk; d != nil && d.FullAt != nil && !stuck && time.Until(*d.FullAt) < soonFull {
		st.Alarms = append(st.Alarms, "the disk of the control plane will be full on "+d.FullAt.Format(time.DateTime)+" UTC at the current rate: free disk space, or keep less data (see entropy retention --help)")
	}
	if err := c.journal.Damage(); err != nil {
		e := entropy.AsError(err)
		st.Alarms = append(st.Alarms, e.Message+"; "+e.Hint)
	}
	for _, file := range c.damagedLedgers() {
		st.Alarms = append(st.Alarms, "the ledger was damaged and is being rebuilt from the journal; external events exist only in "+file+": import them again, then remove the file")
	}
	if held := c.heldAlarm(); held != "" {
		st.Alarms = append(st.Alarms, held)
	}
	var backupAlarms []string
	st.Backup, backupAlarms = c.backupStatus()
	st.Alarms = append(st.Alarms, backupAlarms...)
	c.addFailover(&st)
	if c.bus != nil {
		st.Bus = c.busStatus(ctx)
		if st.Bus.Problem != "" && !(stuck && st.Bus.Embedded) {
			st.Alarms = append(st.Alarms, "the bus: "+st.Bus.Problem)
		}
	}
	return st, nil
}

// busStatus gives the bus's status in the fabric's words.
func (c *Control) busStatus(ctx context.Context) *entropy.BusStatus {
	b := c.bus.Status(ctx)
	st := &entropy.BusStatus{Embedded: b.Embedded, Address: b.Address, Version: b.Version, Connected: b.Connected, Since: b.Since, Problem: b.Problem,
		Bytes: b.Bytes, MaxBytes: b.MaxBytes, Streams: []entropy.StreamStatus{}}
	for _, s := range b.Streams {
		st.Streams = append(st.Streams, entropy.StreamStatus{Name: s.Name, Messages: s.Messages, Bytes: s.Bytes, MaxBytes: s.MaxBytes, Replicas: s.Replicas, Rebuilding: s.Rebuilding})
	}
	return st
}

// journalStats gives telemetry the journal's figures in its own words. Batch
// sizes are not kept as a histogram: their mean is events over commits.
func (c *Control) journalStats() telemetry.JournalStats {
	st := c.journal.Stats()
	h := telemetry.Histogram{Count: st.Commit.Count, Sum: st.Commit.Sum, Buckets: make(map[float64]uint64, len(st.Commit.Bounds))}
	for i, bound := range st.Commit.Bounds {
		h.Buckets[bound] = st.Commit.Counts[i]
	}
	return telemetry.JournalStats{Commits: st.Batches, Events: st.Events, CommitSeconds: h, QueuedAppends: st.Queue}
}
