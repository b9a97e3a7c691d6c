package actors_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	saves "github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// shardSaver is a member of a multi-node job that saves its part of each checkpoint (its shard) with the real worker
// code.
type shardSaver struct {
	*node
	rank  int
	conf  saves.Config
	saver *saves.Saver
}

// shardSavers starts a job on two hosts whose members save shards.
func (l *lab) shardSavers(maxSize int64) (id entropy.JobID, members [2]*shardSaver) {
	policy := &entropy.CheckpointPolicy{Shards: true, MaxSize: maxSize}
	id, nodes := l.crew(entropy.JobSpec{Checkpoint: policy})
	joined := make(chan jobs.ItemResult)
	go func() { joined <- nodes[1].join() }()
	nodes[0].join()
	<-joined
	for rank, n := range nodes {
		conf := saves.Config{Dir: saves.At(l.t.TempDir()), JobID: id, AssignmentID: n.held[0].AssignmentID}
		if err := conf.Dir.MakeFor(policy, len(nodes)); err != nil {
			l.t.Fatal(err)
		}
		members[rank] = &shardSaver{n, rank, conf, saves.New(conf)}
	}
	return id, members
}

func shardName(step int) string { return fmt.Sprintf("step-%03d", step) }

func (m *shardSaver) markAs(name string) {
	if err := os.WriteFile(m.conf.Dir.Job()+"/ready/"+name, fmt.Append(nil, name, " of ", m.rank), 0o600); err != nil {
		m.l.t.Fatal(err)
	}
}

func (m *shardSaver) mark(steps ...int) {
	for _, step := range steps {
		m.markAs(shardName(step))
	}
}

func (m *shardSaver) look(final bool) saves.Result {
	result, err := m.saver.Save(m.ctx, m.l.sys, final)
	if err != nil {
		m.l.t.Fatal(err)
	}
	return result
}

// finish saves the last shard that the member marked as ready, and reports the member as failed.
func (m *shardSaver) finish() {
	for result := saves.Saved; result != saves.Nothing; {
		result = m.look(true)
	}
	m.complete(m.held[0], jobs.OutcomeFailed)
}

// lookInTurns lets the two members alternately try to save, often enough for them to agree on a step and save it.
func lookInTurns(members [2]*shardSaver) {
	for i := range 20 {
		members[i%2].look(false)
	}
}

func (m *shardSaver) wantStatus(want string) {
	m.l.t.Helper()
	if got, _ := os.ReadFile(m.conf.Dir.Job() + "/status"); !strings.HasPrefix(string(got), want) {
		m.l.t.Errorf("the status of member %d is %q, want %q", m.rank, got, want)
	}
}

// wantWhole restores the job's checkpoint, and checks that it holds both members' files for the given step.
func (m *shardSaver) wantWhole(step int) {
	t := m.l.t
	t.Helper()
	conf := m.conf
	conf.Dir = saves.At(t.TempDir())
	if err := conf.Dir.Make(nil); err != nil {
		t.Fatal(err)
	}
	note, err := saves.Restore(m.ctx, conf, m.l.sys, m.l.job(conf.JobID).AssignmentOf(conf.AssignmentID).Checkpoints)
	for rank := range 2 {
		got, _ := os.ReadFile(fmt.Sprintf("%s/restored/member-%d/%s", conf.Dir.Job(), rank, shardName(step)))
		if want := fmt.Sprint(shardName(step), " of ", rank); string(got) != want || conf.Dir.Origin() != fmt.Sprint(step, " of attempt 1") {
			t.Fatalf("restored %q, want %q: %s, %v", got, want, note, err)
		}
	}
}

// proves J-16: a step is a checkpoint only when every member has saved it. When one shard is
// damaged, every member falls back to the step before.
func TestShardsAreWholeOrNothing(t *testing.T) {
	inLab(t, func(l *lab) {
		id, m := l.shardSavers(0)
		m[0].mark(0)
		m[1].mark(0)
		lookInTurns(m)
		m[0].mark(1, 2)
		m[1].mark(1)
		lookInTurns(m)
		m[0].wantStatus("waiting step-002: member 1 has not saved this step")
		m[0].wantWhole(0)
		m[1].mark(2, 3)
		lookInTurns(m)
		m[0].wantStatus("saved step-002 as 2")
		m[1].wantWhole(2)

		l.parts.lose(id, []byte("step-002 of 1"))
		m[0].wantWhole(0)
		m[1].wantWhole(0)

		m[1].live(65 * time.Second) // member 0 is lost
		m[1].look(true)
		m[1].wantStatus("refused step-003: member 0 has ended")
	})
}

// The control plane keeps the final shard of an exiting member until the other members' shards arrive.
func TestShardOfMemberThatEnded(t *testing.T) {
	inLab(t, func(l *lab) {
		_, m := l.shardSavers(0)
		m[0].mark(7)
		m[0].finish()
		m[1].markAs("latest") // this shard is rejected, which removes all unneeded parts
		m[1].look(false)
		m[1].wantStatus("refused latest: the name ready/latest has no number")
		m[1].mark(7)
		m[1].look(true)
		m[1].wantWhole(7)
		m[1].mark(6)
		m[1].look(true)
		m[1].wantStatus("refused step-006: step 6 was saved after step 7")
	})
}

// The limit on a checkpoint's size counts all shards.
func TestShardsTooLarge(t *testing.T) {
	inLab(t, func(l *lab) {
		id, m := l.shardSavers(20)
		m[0].mark(1)
		m[1].mark(1)
		lookInTurns(m)
		if j := l.job(id); len(j.Checkpoints) > 0 || !strings.Contains(j.CheckpointRefused, "26 bytes") {
			t.Errorf("%+v, refused: %q", j.Checkpoints, j.CheckpointRefused)
		}
	})
}

// proves J-16: members save shards at their own pace while agents and the control plane restart. Each checkpoint holds
// the same step from all members, the last step is saved, and no unneeded parts remain.
func TestShardsAtAnyPace(t *testing.T) {
	for seed := range testenv.Count[uint64](2, 8) {
		inLab(t, func(l *lab) {
			id, members := l.shardSavers(0)
			r := rand.New(rand.NewPCG(seed, 19))
			var steps [2]int
			var seen uint64
			for range 100 {
				switch m, what := members[r.IntN(2)], r.IntN(20); {
				case what == 0:
					l.crash()
				case what == 1:
					m.saver = saves.New(m.conf)
				case what < 8:
					steps[m.rank]++
					m.mark(steps[m.rank])
				default:
					m.look(false)
				}
				if from := l.job(id).ResumeFrom(); len(from) > 0 && from[0].Seq != seen {
					seen = from[0].Seq
					members[0].wantWhole(int(seen))
				}
			}
			members[0].mark(999)
			members[1].mark(999)
			lookInTurns(members)
			members[1].wantWhole(999)
			if n := l.parts.count(id); seen == 0 || n != 6 { // two checkpoints, each a manifest and two packs
				t.Errorf("seed %d: step %d was saved on the way, and %d parts stay", seed, seen, n)
			}
		})
	}
}

// proves J-16: members that have restored different checkpoints do not start.
func TestMembersRestoredDifferently(t *testing.T) {
	inLab(t, func(l *lab) {
		id, n := l.crew(entropy.JobSpec{})
		other := make(chan jobs.ItemResult)
		go func() { other <- n[1].joinFrom("1 of attempt 1") }()
		if a, b := n[0].joinFrom("2 of attempt 1"), <-other; a.Err() == nil || b.Err() == nil {
			t.Errorf("they learn %+v and %+v", a, b)
		}
		if j := l.want(id, entropy.Pending); j.Failures+j.Losses > 0 || !strings.Contains(j.Message, "different checkpoints") {
			t.Errorf("%d failures, %d losses: %s", j.Failures, j.Losses, j.Message)
		}
	})
}
