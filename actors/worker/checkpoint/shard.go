package checkpoint

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// This file saves one member's part (shard) of a multi-node job's checkpoint. Each shard is named after a step number,
// and a checkpoint needs the same step from every member, so a member cannot simply upload its newest shard. Instead,
// each member reports its newest step to the control plane. Members that are behind advance to the highest reported
// step, and then all of them upload.

// shardGrace is the minimum time that a shard stays in ready/ even though a newer one exists. The members may still
// agree to save the older step.
const shardGrace = 5 * time.Second

var stepNumber = regexp.MustCompile(`[0-9]+`)

// stepOf returns the first number in the name of an entry.
func stepOf(name string) (step uint64, ok bool) {
	step, err := strconv.ParseUint(stepNumber.FindString(name), 10, 63)
	return step, err == nil
}

// saveShard is [Saver.Save] for a shard. It keeps the entry until all members have saved its step or a later step
// replaces it. A member that has exited uploads its shard without waiting for the others.
func (s *Saver) saveShard(ctx context.Context, remote jobs.CheckpointService, final bool) (result Result, err error) {
	d := s.conf.Dir
	name := d.taken()
	if name == "" {
		if name, err = s.next(ctx, remote, final); name == "" || err != nil {
			return Nothing, err
		}
	}
	step, ok := stepOf(name)
	if !ok {
		return s.conclude(ctx, remote, name, refuse("the name ready/%s has no number; name each shard after its step, such as step-41", name))
	}
	s.step = step
	_, err = s.commitShard(ctx, remote, jobs.CheckpointCommit{})
	newer, _ := d.readyEntries() // overtake reports errors in reading ready/
	if err == nil && (s.advice.State == jobs.ShardWanted || s.advice.State == jobs.ShardEarly && final && len(newer) == 0) {
		err = s.save(ctx, remote, name)
	}
	switch a := s.advice; {
	case err != nil:
	case a.State == jobs.ShardWhole && a.Step > step:
		err = refuse("step %d was saved after step %d; step numbers must increase within an attempt", step, a.Step)
	case a.State == jobs.ShardWhole:
		s.setStatus("saved %s as %d", name, step)
	case a.State == jobs.ShardVoid:
		s.noteRefusal(name, fmt.Sprintf("member %d has ended without this step", a.Member))
		return Refused, d.discardTaken()
	case !final:
		s.setStatus("waiting %s: member %d has not saved this step", name, a.Member)
		return Nothing, s.overtake(a.Step)
	}
	return s.conclude(ctx, remote, name, asRefusal(err))
}

// commitShard commits the current step's shard, or only queries its state if c is zero. It stores the reply in
// s.advice.
func (s *Saver) commitShard(ctx context.Context, remote jobs.CheckpointService, c jobs.CheckpointCommit) (missing []string, err error) {
	c.JobID, c.AssignmentID, c.Seq = s.conf.JobID, s.conf.AssignmentID, s.step
	reply, err := remote.CommitCheckpoint(ctx, c)
	if reply.Shard != nil {
		s.advice = *reply.Shard
	}
	return reply.Missing, err
}

// overtake replaces the shard that awaits upload with a later one, because another member has reached the wanted step.
// It takes this member's shard for that step or, if there is none, its newest shard beyond that step.
func (s *Saver) overtake(wanted uint64) error {
	d := s.conf.Dir
	names, err := d.readyEntries()
	if err != nil {
		return err
	}
	s.noteReady(names)
	now := time.Now()
	i := slices.IndexFunc(names, func(name string) bool { step, _ := stepOf(name); return step == wanted })
	if i < 0 {
		i = slices.IndexFunc(names, func(name string) bool { step, _ := stepOf(name); return step > wanted && d.settled(name, now) })
	}
	if wanted <= s.step || i < 0 || !d.settled(names[i], now) {
		return d.Thin()
	}
	if err := d.take(names[i]); err != nil {
		return fmt.Errorf("take checkpoint: %w", err)
	}
	return d.drop(names[i+1:])
}
