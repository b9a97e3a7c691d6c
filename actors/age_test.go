package actors_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// agedJournal counts the events that are read, and can pretend that more jobs exist.
type agedJournal struct {
	*memory
	events atomic.Int64
	extra  int64
}

func (j *agedJournal) JobEvents(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error) {
	events, err := j.memory.JobEvents(ctx, id, first, last)
	j.events.Add(int64(len(events)))
	return events, err
}

func (j *agedJournal) CountJobs(ctx context.Context, f entropy.JobFilter) (int64, error) {
	n, err := j.memory.CountJobs(ctx, f)
	return n + j.extra, err
}

// withActor runs a test with a running actor.
func withActor(t *testing.T, test func(*lab, *agedJournal, *node, entropy.Held)) {
	j := new(agedJournal)
	inLabWith(t, func(l *lab) { j.memory, l.configure = l.journal, func(c *actors.Config) { c.Journal = j } }, func(l *lab) {
		l.submit(entropy.JobSpec{Command: []string{"true"}, Actor: true})
		w := l.actorWorker(1)
		test(l, j, w, w.run())
	})
}

func TestNewKeyReadsNoHistory(t *testing.T) {
	withActor(t, func(l *lab, j *agedJournal, w *node, h entropy.Held) {
		send := func(key uint64) {
			if n, err := l.send(h.JobID, "1", fmt.Sprint(key)); n != key || err != nil {
				l.t.Fatalf("key %d has message %d, %v", key, n, err)
			}
		}
		for key := range uint64(300) {
			send(key + 1)
		}
		l.wantCode(l.saveState(h, 300, false), "")
		w.sleep(h)
		w.live(10 * time.Second) // the job's actor leaves memory
		j.events.Store(0)
		if send(301); j.events.Load() != 0 {
			l.t.Errorf("a new key read %d events", j.events.Load())
		}
		send(1)
		send(301)
		l.crash()
		send(2)
	})
}

func TestFinishedChildrenLeaveRoomInATree(t *testing.T) {
	withActor(t, func(l *lab, j *agedJournal, _ *node, h entropy.Held) {
		j.extra = jobs.MaxTree
		_, err := l.spawn(tokenOf(h), entropy.JobSpec{Command: []string{"true"}})
		l.wantCode(err, entropy.CodeTooLarge)
		l.wantCode(l.saveState(h, 0, false), "")
		l.child(tokenOf(h), entropy.JobSpec{Command: []string{"true"}})
	})
}

func TestOldEndsKeepTheirOrder(t *testing.T) {
	withActor(t, func(l *lab, j *agedJournal, _ *node, h entropy.Held) {
		want := func(q jobs.EndQuery, read int64, ids ...entropy.JobID) uint64 {
			l.t.Helper()
			j.events.Store(0)
			page, err := l.sys.Ends(tokenOf(h), h.JobID, q)
			if err != nil || !slices.Equal(page.IDs, ids) || j.events.Load() != read {
				l.t.Fatalf("got %v, %v after reading %d events; want %v after %d", page.IDs, err, j.events.Load(), ids, read)
			}
			return page.Next
		}
		want(jobs.EndQuery{}, 0)
		var ids []entropy.JobID
		for i := range 300 {
			ids = append(ids, l.ask(h, 1, i).ID)
		}
		for _, id := range ids[:299] {
			l.cancel(id)
		}
		l.wantCode(l.saveState(h, 0, false), "")
		next := want(jobs.EndQuery{IDs: []entropy.JobID{ids[299], ids[298], ids[1], ids[0]}}, 3, ids[0], ids[1], ids[298]) // the save and two old ends
		l.cancel(ids[299])
		want(jobs.EndQuery{After: next}, 0, ids[299])
		want(jobs.EndQuery{}, 300, ids...)
	})
}

// An actor can answer and save at the limit, which makes room for more messages.
func TestStorageCountsOnlyTheNewestState(t *testing.T) {
	inLimitedLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{Command: []string{"true"}, Tenant: "ann", Actor: true})
		ctx := tokenOf(l.actorWorker(1).run())
		for range 20 {
			n, err := l.send(id, jsonOfSize(6000-256), "")
			l.wantCode(err, "")
			l.wantCode(l.sys.Reply(ctx, id, n, jobs.MailReply{Body: []byte(jsonOfSize(6000))}), "")
			l.wantCode(l.sys.SaveState(ctx, id, jobs.ActorState{Value: []byte(jsonOfSize(4000)), Through: n, Sleep: true}), "")
		}
		_, err := l.send(id, jsonOfSize(6001-256), "")
		l.wantCode(err, entropy.CodeTooLarge)
		l.wantStored(4000, 4000)
	})
}
