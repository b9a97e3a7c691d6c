package turnbox_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var kind = &jobs.ActorKind{Tenant: jobs.DefaultTenant, Name: "k"}

// actor is a named actor: its box, and the journal of its events.
type actor struct {
	t      *testing.T
	box    *turnbox.Box
	events []entropy.Event
	now    time.Time
}

func newActor(t *testing.T) *actor {
	a := &actor{t: t, now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}
	a.box = turnbox.New(&entropy.Job{ID: "a"}, a.read, 0)
	a.command(jobs.Submit{Spec: entropy.JobSpec{Command: []string{"true"}, Actor: true, Persistent: true, Named: &jobs.ActorName{Kind: "k", Name: "a"}}})
	a.put(nil, "0")
	a.must(a.commit(nil, jobs.TurnResult{Number: 1}))
	return a
}

func (a *actor) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *actor) read(_ context.Context, _ entropy.JobID, first, last uint64) ([]entropy.Event, error) {
	return a.events[min(first-1, uint64(len(a.events))):min(last, uint64(len(a.events)))], nil
}

// restart drops everything that the box has cached.
func (a *actor) restart() { a.box = turnbox.New(a.box.Job(), a.read, 0) }

func (a *actor) record(events []jobs.JobEvent) {
	a.t.Helper()
	next, err := a.box.Job().Next(events)
	a.must(err)
	for _, e := range events {
		stored, err := e.Envelope()
		a.must(err)
		stored.Version = uint64(len(a.events) + 1)
		a.events = append(a.events, stored)
	}
	a.box.Follow(next, events)
}

func (a *actor) command(c jobs.JobCommand) {
	a.t.Helper()
	d, err := a.box.Job().Decide(c, a.now)
	a.must(err)
	a.record(d.Events)
}

func (a *actor) change(c turnbox.Change) error {
	a.t.Helper()
	d, err := c.Decide(a.box, a.now)
	if err == nil {
		a.record(d.Events)
	}
	return err
}

func (a *actor) tryPut(from *turnlog.Origin, bodies ...string) error {
	p := &turnbox.Put{Origin: from}
	for _, body := range bodies {
		p.Bodies = append(p.Bodies, []byte(body))
	}
	return a.change(p)
}

func (a *actor) put(from *turnlog.Origin, bodies ...string) {
	a.t.Helper()
	a.must(a.tryPut(from, bodies...))
}

func (a *actor) commit(state json.RawMessage, turns ...jobs.TurnResult) error {
	return a.commitFrom(turnbox.PositionOf(a.box.Job()), state, turns...)
}

func (a *actor) commitFrom(from turnbox.Position, state json.RawMessage, turns ...jobs.TurnResult) error {
	c, _, err := turnbox.Normalize(jobs.TurnCommit{State: state, Turns: turns})
	if err != nil {
		return err
	}
	return a.change(&turnbox.Commit{From: from, Runner: new(entropy.Job), Kind: kind, TurnCommit: c})
}

// turn puts a message into an empty mailbox, and commits its turn with the given effects.
func (a *actor) turn(effects ...jobs.TurnEffect) error {
	if turnbox.Waiting(a.box.Job()) == 0 {
		a.put(peer, "0")
	}
	return a.commit(nil, jobs.TurnResult{Number: a.box.Job().Mail().Last, Effects: effects})
}

func (a *actor) batch() jobs.Loan {
	a.t.Helper()
	b, err := a.box.Lend(turnbox.Lend{})
	a.must(err)
	return b
}

func (a *actor) want(err error, code entropy.Code) {
	a.t.Helper()
	if entropy.ErrorCode(err) != code {
		a.t.Fatalf("error %v, want the code %q", err, code)
	}
}

var peer = &turnlog.Origin{Kind: "k", Name: "peer"}

// boxModel is a mailbox as a list, with the timers that are set and the state.
type boxModel struct {
	*actor
	rand    *rand.Rand
	last    int
	waiting []letter
	timers  []letter // in the order in which they fire
	state   string
}

type letter struct{ timer, body string }

// unique returns a new JSON value. Some are too large for the box's cache.
func (m *boxModel) unique() string {
	m.last++
	return fmt.Sprintf(`"%d%s"`, m.last, strings.Repeat("x", []int{0, 0, 0, 9 << 10}[m.rand.IntN(4)]))
}

func (m *boxModel) receive() {
	bodies := make([]string, 1+m.rand.IntN([]int{2, 2, 2, 2, 2, 150}[m.rand.IntN(6)]))
	for i := range bodies {
		bodies[i] = m.unique()
		m.waiting = append(m.waiting, letter{body: bodies[i]})
	}
	m.put(peer, bodies...)
}

func (m *boxModel) fireTimers() {
	m.now = m.now.Add(time.Hour)
	for range m.timers {
		m.command(jobs.Wake{})
	}
	m.waiting, m.timers = append(m.waiting, m.timers...), nil
}

// handle commits turns for a prefix of the batch. A replaced or canceled timer is never delivered, even if it has fired.
func (m *boxModel) handle(batch []jobs.TurnMessage) {
	var turns []jobs.TurnResult
	for _, message := range batch[:1+m.rand.IntN(len(batch))] {
		turn := jobs.TurnResult{Number: message.Number}
		if m.waiting = m.waiting[1:]; m.rand.IntN(2) == 0 {
			timer := letter{timer: string(rune('x' + m.rand.IntN(3)))}
			same := func(l letter) bool { return l.timer == timer.timer }
			m.waiting, m.timers = slices.DeleteFunc(m.waiting, same), slices.DeleteFunc(m.timers, same)
			effect := jobs.TurnEffect{Timer: timer.timer}
			if m.rand.IntN(3) > 0 {
				timer.body = m.unique()
				m.timers, effect.Body, effect.Delay = append(m.timers, timer), []byte(timer.body), entropy.Duration(time.Duration(m.last)*time.Millisecond)
			}
			turn.Effects = append(turn.Effects, effect)
		}
		turns = append(turns, turn)
	}
	var state json.RawMessage
	if m.rand.IntN(2) == 0 {
		m.state = m.unique()
		state = []byte(m.state)
	}
	from := turnbox.PositionOf(m.box.Job())
	m.must(m.commit(state, turns...))
	version := m.box.Job().Version
	if m.must(m.commitFrom(from, []byte(`"repeat"`), turns...)); m.box.Job().Version != version {
		m.t.Fatal("a repeated commit has added events")
	}
}

func (m *boxModel) check() []jobs.TurnMessage {
	b := m.batch()
	if string(b.State) != m.state || (len(b.Messages) == 0) != (len(m.waiting) == 0) || len(b.Messages) > min(100, len(m.waiting)) {
		m.t.Fatalf("the batch has the state %.20s and %d messages; want %.20s, and some of %d", b.State, len(b.Messages), m.state, len(m.waiting))
	}
	for i, got := range b.Messages {
		if want := m.waiting[i]; got.Timer != want.timer || string(got.Body) != want.body || i > 0 && got.Timer != "" {
			m.t.Fatalf("message %d of the batch is %q %.20s, want %q %.20s", i, got.Timer, got.Body, want.timer, want.body)
		}
	}
	if len(m.waiting) == 0 && m.box.Job().Mail().Bytes != 0 {
		m.t.Fatalf("an empty mailbox counts %d bytes", m.box.Job().Mail().Bytes)
	}
	return b.Messages
}

// A box delivers the same messages and state as a list, whether it has them cached or reads them from the journal.
func TestBoxAgainstAModel(t *testing.T) {
	for seed := range testenv.Count[uint64](10, 1000) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			m := &boxModel{actor: newActor(t), rand: rand.New(rand.NewPCG(seed, 0))}
			for range 100 {
				switch step := m.rand.IntN(8); {
				case step == 0:
					m.restart()
				case step == 1:
					m.fireTimers()
				case step <= 3 || len(m.waiting) == 0:
					m.receive()
				default:
					m.handle(m.check())
				}
			}
			m.check()
		})
	}
}

func TestCommitFollowsTheMailbox(t *testing.T) {
	a := newActor(t)
	a.put(nil, "1", "2")
	a.want(a.commit(nil, jobs.TurnResult{Number: 3}), entropy.CodeConflict)
	a.want(a.commit(nil, jobs.TurnResult{Number: 2}, jobs.TurnResult{Number: 3}, jobs.TurnResult{Number: 4}), entropy.CodeConflict)
	first := a.batch().Messages
	a.must(a.change(&turnbox.Commit{From: turnbox.PositionOf(a.box.Job()), Kind: kind, Error: "it failed"}))
	a.command(jobs.Unhold{})
	a.restart()
	if again := a.batch().Messages; len(first) != 2 || len(again) != 1 || again[0].ID != first[0].ID || first[0].ID == first[1].ID {
		t.Errorf("the batch %+v is %+v after a failure; want its first turn alone, with the same ID", first, again)
	}
}

func TestRejectedSendReturnsAndOutboxIsSettledOnce(t *testing.T) {
	a := newActor(t)
	a.put(nil, `"from a client"`)
	a.put(peer, `"from an actor"`, "0")
	a.must(a.commit(nil, jobs.TurnResult{Number: 2, Reject: "no"}, jobs.TurnResult{Number: 3, Reject: "no"},
		jobs.TurnResult{Number: 4, Effects: []jobs.TurnEffect{{Start: "child", Spec: new(entropy.JobSpec)}}}))
	commit, err := turnbox.Events(a.read).Commit(t.Context(), "a", a.box.Job().Version)
	a.must(err)
	effects := commit.Attrs.Mail.Turn.Commit.Effects
	if len(effects) != 2 || effects[0].To != "k/peer" || !strings.Contains(string(effects[0].Payload), `"body":"from an actor","reason":"no"`) {
		t.Fatalf("the effects are %+v", effects)
	}
	end := jobs.ChildEnd{ID: "child", State: entropy.Failed}
	for range 2 {
		a.must(a.change(&turnbox.Settle{Delivered: []turnlog.EffectID{effects[0].ID, effects[1].ID}, Ends: []jobs.ChildEnd{end, end, {ID: "stranger"}}}))
	}
	if got, outbox := a.batch().Messages, a.box.Job().ActorRecord().TurnRecord().Outbox; len(got) != 1 || got[0].Ended.ID != "child" || len(outbox) > 0 {
		t.Errorf("the messages are %+v, and the outbox is %+v", got, outbox)
	}
}

func TestMailboxLimits(t *testing.T) {
	a := newActor(t)
	a.put(peer, slices.Repeat([]string{"0"}, jobs.MaxMailbox-1)...)
	a.put(nil, "0")
	a.want(a.tryPut(nil, "0"), entropy.CodeConflict)
	a.put(peer, slices.Repeat([]string{"0"}, jobs.MaxMailbox/10)...) // other actors get more room
	a.want(a.tryPut(peer, "0"), entropy.CodeConflict)
	a.put(&turnlog.Origin{Returned: true}, "{}")
}

func effects(n int, of func(name string) jobs.TurnEffect) (all []jobs.TurnEffect) {
	for i := range n {
		all = append(all, of(fmt.Sprint("n", i)))
	}
	return all
}

func TestEffectLimits(t *testing.T) {
	timer := func(name string) jobs.TurnEffect {
		return jobs.TurnEffect{Timer: name, Body: []byte("0"), Delay: entropy.Duration(time.Hour)}
	}
	send := func(name string) jobs.TurnEffect {
		return jobs.TurnEffect{To: jobs.ActorName{Kind: "k", Name: name}, Body: []byte("0")}
	}
	a := newActor(t)
	a.must(a.turn(effects(1000, timer)...))
	a.want(a.turn(timer("more")), entropy.CodeTooLarge)
	a.must(a.turn(timer("n0"), jobs.TurnEffect{Timer: "n1"}, timer("more")))

	a.want(a.turn(effects(10_001, func(name string) jobs.TurnEffect {
		return jobs.TurnEffect{Start: entropy.JobID(name), Spec: new(entropy.JobSpec)}
	})...),
		entropy.CodeTooLarge)
	a.must(a.turn(effects(1000, send)...))
	a.want(a.tryPut(nil, "0"), entropy.CodeOverloaded)
	a.must(a.turn(effects(9000, send)...))
	a.want(a.turn(send("more")), entropy.CodeTooLarge)
	a.must(a.turn()) // a turn without effects still runs
}

func TestEndedActorRejectsItsMessages(t *testing.T) {
	a := newActor(t)
	a.put(nil, slices.Repeat([]string{"0"}, 150)...)
	if a.must(a.change(turnbox.Drain{})); turnbox.Waiting(a.box.Job()) != 150 {
		t.Fatal("an unfinished actor was drained")
	}
	a.command(jobs.Cancel{})
	if err := a.tryPut(nil, "0"); !errors.Is(err, turnbox.ErrEnded) {
		t.Errorf("a message to an ended actor: %v", err)
	}
	for _, left := range []int{50, 0} {
		if a.must(a.change(turnbox.Drain{})); turnbox.Waiting(a.box.Job()) != left {
			t.Errorf("%d messages are left, want %d", turnbox.Waiting(a.box.Job()), left)
		}
	}
	commit, err := turnbox.Events(a.read).Commit(t.Context(), "a", a.box.Job().Version)
	if reply, _ := turnbox.ReplyIn(commit.Attrs.Mail, 151); err != nil || !strings.Contains(reply.Rejected, "canceled") {
		t.Errorf("the last message has the reply %+v, %v", reply, err)
	}
}

func TestNormalizeRefusesInvalidCommits(t *testing.T) {
	one := []byte("1")
	with := func(e jobs.TurnEffect) []jobs.TurnResult {
		return []jobs.TurnResult{{Number: 1, Effects: []jobs.TurnEffect{e}}}
	}
	for problem, turns := range map[string][]jobs.TurnResult{
		"state but no turn":      nil,
		"more turns than":        make([]jobs.TurnResult, 101),
		"not in the order":       {{Number: 2}, {Number: 2}},
		"only its last turn":     {{Number: 1, Finish: one}, {Number: 2}},
		"has another outcome":    {{Number: 1, Reject: "no", Effects: []jobs.TurnEffect{{Timer: "t"}}}},
		"reply must be one JSON": {{Number: 1, Reply: []byte("1 2")}},
		"a send needs":           with(jobs.TurnEffect{To: jobs.ActorName{Kind: "k"}, Body: one}),
		"exactly one of":         with(jobs.TurnEffect{Timer: "t", Cancel: "c"}),
		"a start needs a spec":   with(jobs.TurnEffect{Start: "c"}),
		"message must be one":    with(jobs.TurnEffect{Timer: "t", Body: []byte(`"` + strings.Repeat("x", jobs.MaxMailBody) + `"`)}),
	} {
		if _, _, err := turnbox.Normalize(jobs.TurnCommit{Turns: turns, State: one}); err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("%s: %v", problem, err)
		}
	}
}
