package worker

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/guest"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// takeMember prepares and starts one member of a multi-node job. It fetches the inputs before the ACK, because all
// members start as soon as the last one has ACKed.
func (s *session) takeMember(a jobs.Assignment) {
	f := s.n.beginFetch(s.ctx, a.AssignmentID)
	defer f.end()
	f.committed.Store(true)
	ctx := f.ctx
	s.n.slots.acked(a.AssignmentID, 0) // include it in heartbeats from now on
	err := s.n.equip(ctx, &a)
	var place jobs.MemberPlace
	if err == nil {
		place, err = s.n.place(&a)
		defer s.n.keys.Delete(a.AssignmentID)
	}
	if err != nil {
		s.n.dropDir(&a)
		s.refuse([]jobs.Refusal{refusal(&a, err, entropy.ErrorCode(err) != entropy.CodeInvalid)})
		return
	}
	a.Places = s.join(ctx, &a, place)
	stopped, halted := errors.AsType[halt](context.Cause(ctx))
	if halted && a.Places == nil { // the job may have started before this member heard of it
		again, cancel := context.WithTimeout(s.ctx, callTimeout)
		defer cancel()
		a.Places = s.join(again, &a, place)
	}
	if a.Places == nil {
		s.n.dropDir(&a)
		s.n.slots.release(a.AssignmentID)
		return
	}
	s.start([]jobs.Assignment{a}, stopped)
	if a.Spec.Setup != nil {
		retry.Wake(s.n.evac.news) // send a heartbeat early, because the other members wait for news of this one's setup
	}
}

// join repeats a member's ACK until all members of the job have ACKed, and returns their addresses. It returns nil
// if the attempt will not start.
func (s *session) join(ctx context.Context, a *jobs.Assignment, place jobs.MemberPlace) []jobs.MemberPlace {
	req := jobs.AckRequest{Incarnation: s.reg.Incarnation, Items: []entropy.Held{{JobID: a.JobID, AssignmentID: a.AssignmentID, Place: &place}}}
	for wait := newBackoff(); ctx.Err() == nil; {
		sent, began := boottime.Now(), time.Now()
		cctx, cancel := context.WithTimeout(ctx, callTimeout)
		results, err := s.n.conf.Service.Ack(cctx, req)
		cancel()
		if err == nil && len(results) == 1 {
			err = results[0].Err()
		}
		switch {
		case err == nil && len(results) == 1 && len(results[0].Places) > a.Rank:
			s.n.slots.acked(a.AssignmentID, deadline.Trust(sent, s.ttl(a)))
			return results[0].Places
		case err == nil:
			err = errors.New("the control plane did not send the addresses of the other members")
		case entropy.ErrorCode(err) == entropy.CodeUnavailable && time.Since(began) > time.Second: // the call timed out waiting for the other members
			continue
		case unreachable(err):
			s.endIfStale(err)
			wait.Wait(ctx)
			continue
		}
		s.endIfStale(err)
		s.n.log.Info("a member of a job did not begin", slog.String("job_id", string(a.JobID)), slog.Int("rank", a.Rank), slog.Any("why", err))
		return nil
	}
	return nil
}

// The port range for members of multi-node jobs. It lies below Linux's ephemeral ports.
const (
	firstPort = 20_000
	lastPort  = 29_999
)

// place chooses the address at which the other members reach an assignment. It picks a free port, and reserves it for
// as long as the assignment holds its slot.
func (n *Node) place(a *jobs.Assignment) (jobs.MemberPlace, error) {
	public := ""
	if a.LaunchesFirst() {
		private, known, err := guest.NewKey()
		if err != nil {
			return jobs.MemberPlace{}, err
		}
		public = known
		n.keys.Store(a.AssignmentID, private)
	}
	for range 1000 {
		port := firstPort + rand.IntN(lastPort-firstPort+1)
		if !n.slots.keepPort(a.AssignmentID, port) {
			continue
		}
		l, err := net.Listen("tcp", ":"+strconv.Itoa(port))
		if err != nil {
			continue
		}
		place := jobs.MemberPlace{Address: n.address(), Port: port, Key: public, CPUs: a.Resources[entropy.ResourceCPU],
			Restored: checkpoint.At(n.exec.root.Dir(a.AssignmentID).Path()).Origin()}
		if a.Spec.Batch != nil {
			place.Worker = n.conf.Name
		}
		return place, l.Close()
	}
	return jobs.MemberPlace{}, entropy.Errorf(entropy.CodeUnavailable, "this worker has no free port between %d and %d", firstPort, lastPort)
}

// keyOf returns the private key of a member that is about to start, or nil.
func (n *Node) keyOf(id entropy.AssignmentID) []byte {
	key, _ := n.keys.Load(id)
	private, _ := key.([]byte)
	return private
}

// address returns the address by which jobs on other hosts reach this one.
func (n *Node) address() string {
	if n.conf.Address != nil {
		if a := n.conf.Address(); a != "" {
			return a
		}
	}
	return "127.0.0.1"
}
