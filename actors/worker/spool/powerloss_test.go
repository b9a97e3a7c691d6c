package spool

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// "make soak" uses these flags to test many more disk images, with different seeds.
var (
	images    = flag.Int("images", 600, "how many images of a power cut TestPowerLoss opens")
	firstSeed = flag.Uint64("seed", 1, "of the first load of TestPowerLoss")
)

// told records one exchange between the spool and a caller. These records determine what the spool must still contain
// after a power cut.
type told struct {
	id      string
	exits   []Exit                 // exits that the spool reported
	held    []entropy.AssignmentID // assignments that the spool listed as held
	decided entropy.AssignmentID   // an assignment that the spool was asked to forget
	amended entropy.AssignmentID   // an assignment whose exit is about to be replaced
}

// load makes random calls to a spool, imitating an executor and an agent. Writes continue while a flush is in progress.
// The same seed produces the same log.
type load struct {
	t    *testing.T
	rng  *rand.Rand
	m    *memory
	s    *Spool
	next int

	running, ended []entropy.AssignmentID
	flushing       bool // a flush has begun
	more           bool // something was written after that flush began
	reported       uint64
}

const spoolName = "state/spool.log"

// play makes random calls to a new spool, and returns the in-memory disk with its log of operations. If the last
// argument is true, the disk ignores flushes.
func play(t *testing.T, seed uint64, lying bool) *memory {
	t.Helper()
	m := newMemory(nil)
	m.lying = lying
	s, err := open(Config{Path: spoolName, CompactAt: 8 << 10}, m)
	if err != nil {
		t.Fatal(err)
	}
	m.begun, m.finish = make(chan struct{}), make(chan struct{})
	l := &load{t: t, rng: rand.New(rand.NewPCG(seed, 1)), m: m, s: s}
	for range 300 {
		l.step()
	}
	for l.flushing {
		l.endFlush()
	}
	m.begun = nil
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return m
}

func (l *load) step() {
	switch n := l.rng.IntN(12); {
	case n < 3:
		l.next++
		id := fmt.Sprint("a", l.next)
		_, err := l.s.Start([]Start{start(id)})
		l.running = append(l.running, entropy.AssignmentID(id))
		l.wrote(err)
	case n < 6 && len(l.running) > 0:
		id := pick(l.rng, &l.running)
		x := exit(string(id))
		x.Completion.Message = fmt.Sprintf("%0*d", l.rng.IntN(700), 0) // make some records span several sectors
		x.Output = &jobs.Attachment{Stdout: []byte(id + "\xff\n")}
		l.ended = append(l.ended, id)
		l.wrote(l.s.Exit(x))
		if ids, _, err := l.s.Ends(l.t.Context(), l.reported); err != nil || ids[len(ids)-1] != id { // Ends must not wait for the blocked flush
			l.t.Fatalf("after the exit of %s, the ends are %v, %v", id, ids, err)
		}
	case n < 7 && len(l.ended) > 0:
		id := pick(l.rng, &l.ended)
		l.tell(told{amended: id})
		x := exit(string(id))
		x.Completion.Outcome = jobs.OutcomeFailed
		l.ended = append(l.ended, id)
		l.wrote(l.s.Amend(x))
	case n < 9 && len(l.ended) > 0:
		id := pick(l.rng, &l.ended)
		l.tell(told{decided: id})
		l.wrote(l.s.Decide([]Decision{{id, jobs.VerdictAccepted}}))
	case n < 10 && !l.flushing:
		held, err := l.s.Held(l.t.Context())
		if err != nil {
			l.t.Fatal(err)
		}
		for _, h := range held {
			l.tell(told{held: []entropy.AssignmentID{h.AssignmentID}})
		}
	case l.flushing:
		l.endFlush()
	}
	l.report()
}

func pick(rng *rand.Rand, list *[]entropy.AssignmentID) entropy.AssignmentID {
	i := rng.IntN(len(*list))
	id := (*list)[i]
	*list = append((*list)[:i], (*list)[i+1:]...)
	return id
}

// wrote waits for the spool to start flushing the last write, unless a flush is already in progress.
func (l *load) wrote(err error) {
	if err != nil {
		l.t.Fatal(err)
	}
	l.s.mu.Lock()
	retry.Wake(l.s.wanted) // request a flush, as a waiting caller would
	l.s.mu.Unlock()
	if l.flushing {
		l.more = true
		return
	}
	<-l.m.begun
	l.flushing = true
}

// endFlush lets the current flush finish, and waits until the spool has noticed.
func (l *load) endFlush() {
	l.m.finish <- struct{}{}
	if l.flushing = l.more; l.more {
		<-l.m.begun
		l.more = false
		return
	}
	if err := l.s.Sync(l.t.Context()); err != nil {
		l.t.Fatal(err)
	}
}

// report reads the spool's new exits, and logs them as reported.
func (l *load) report() {
	l.s.mu.Lock()
	found := l.s.exitsAfter(l.reported, 100)
	l.s.mu.Unlock()
	if len(found) > 0 {
		l.reported = found[len(found)-1].Completion.CompletionSeq
		l.tell(told{exits: found})
	}
}

func (l *load) tell(what told) {
	what.id = l.s.ID()
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	l.m.note(deed{kind: "told", told: what})
}

// check opens the spool left by a power cut, and returns an error if its contents are wrong.
func check(m *memory, at int, left *memory) error {
	id, newest := "", uint64(0)
	exits, held := map[entropy.AssignmentID]*Exit{}, map[entropy.AssignmentID]bool{}
	for _, d := range m.log[:at] {
		if d.kind != "told" {
			continue
		}
		id = d.told.id
		for i := range d.told.exits {
			x := &d.told.exits[i]
			exits[x.ID()], held[x.ID()], newest = x, true, x.Completion.CompletionSeq
		}
		for _, a := range d.told.held {
			held[a] = true
		}
		delete(exits, d.told.amended)
		delete(exits, d.told.decided)
		delete(held, d.told.decided)
	}
	s, err := open(Config{Path: spoolName}, left)
	if err != nil {
		return fmt.Errorf("it does not open: %w", err)
	}
	defer s.Close()
	if id != "" && s.ID() != id {
		return fmt.Errorf("it is another spool: %s was %s", s.ID(), id)
	}
	if s.nextSeq <= newest {
		return fmt.Errorf("it would give out the number %d again, after %d", s.nextSeq, newest)
	}
	for a := range held {
		if !s.Knows(a) {
			return fmt.Errorf("%s was held and is forgotten", a)
		}
	}
	for a, want := range exits {
		if got := s.entries[a].exit; got == nil || !reflect.DeepEqual(got.Completion, want.Completion) || !reflect.DeepEqual(got.Output, want.Output) {
			return fmt.Errorf("%s was reported as %+v, and is now %+v", a, want, got)
		}
	}
	if _, err := s.Start([]Start{start("next")}); err != nil {
		return fmt.Errorf("it takes nothing new: %w", err)
	}
	return s.Exit(exit("next"))
}

// proves W-4, H-11, H-13: after a power cut at any point, the spool still has every assignment that it reported as held
// or ended, with the same completion number, unless the control plane has given its verdict.
func TestPowerLoss(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	began, opened, compacted := time.Now(), 0, 0
	for seed := *firstSeed; opened < *images; seed++ {
		m := play(t, seed, false)
		for _, d := range m.log {
			if d.kind == "rename" {
				compacted++
			}
		}
		rng := rand.New(rand.NewPCG(seed, 2))
		for range min(100, *images-opened) {
			at := rng.IntN(len(m.log) + 1)
			if err := check(m, at, m.cut(at, rng)); err != nil {
				t.Fatalf("-seed %d, cut after %d of %d: %v", seed, at, len(m.log), err)
			}
			opened++
		}
	}
	t.Logf("%d power cuts in %s, %d files renamed, lost nothing", opened, time.Since(began).Round(time.Millisecond), compacted)
	if compacted < 3*opened/100 {
		t.Errorf("only %d files were renamed: the loads do not have the spool rewritten", compacted)
	}
}

// proves W-4: the check in TestPowerLoss can detect data loss. It fails on a disk that ignores flushes.
func TestPowerLossFindsAMissingFlush(t *testing.T) {
	t.Parallel()
	m := play(t, 1, true)
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		at := rng.IntN(len(m.log) + 1)
		if check(m, at, m.cut(at, rng)) != nil {
			return
		}
	}
	t.Error("200 power cuts of a disk that never flushes lost nothing")
}

// proves W-4: records written during a flush all share the next flush.
func TestRecordsShareAFlush(t *testing.T) {
	t.Parallel()
	m := newMemory(nil)
	s, err := open(Config{Path: spoolName}, m)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	before := len(m.log)
	m.begun, m.finish = make(chan struct{}), make(chan struct{})
	l := &load{t: t, m: m, s: s}
	for i := range 100 {
		_, err := s.Start([]Start{start(fmt.Sprint(i))})
		l.wrote(err)
	}
	for l.flushing {
		l.endFlush()
	}
	m.begun = nil
	flushes := 0
	for _, d := range m.log[before:] {
		if d.kind == "flush" {
			flushes++
		}
	}
	if flushes != 2 {
		t.Errorf("100 starts took %d flushes, want 2", flushes)
	}
}
