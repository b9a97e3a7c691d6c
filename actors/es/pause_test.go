package es_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/entropy-fabric/entropy/actors/es"
)

// pauser is an actor that records its messages and can always be evicted immediately.
type pauser struct {
	seen    *[]string
	resumes chan func(error)
}

var errCrash = errors.New("crash")

func (a *pauser) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case string:
		*a.seen = append(*a.seen, m)
		if m == "pause" || m == "pause-and-crash" {
			a.resumes <- c.Pause()
		}
		if m == "crash" || m == "pause-and-crash" {
			panic(errCrash)
		}
	case *es.Resumed:
		*a.seen = append(*a.seen, "resumed")
		if errors.Is(m.Err, errCrash) {
			panic(m.Err)
		}
		c.Reply(nil, m.Err)
	}
}

func (a *pauser) Idle() (idle, now bool) { return true, true }

func TestPause(t *testing.T) {
	refused := errors.New("refused")
	for name, c := range map[string]struct {
		told   []string // messages to send; the first expects a reply
		with   []error  // the result of each pause
		want   string
		answer string
	}{
		"alone":                   {[]string{"pause"}, []error{nil}, "[pause | resumed]", "<nil>"},
		"messages keep the order": {[]string{"pause", "a", "pause", "b", "c"}, []error{refused, nil}, "[pause | resumed a pause | resumed b c]", "refused"},
		"a crash at the end":      {[]string{"pause", "a", "b"}, []error{errCrash}, "[pause | resumed a b]", "crashed"},
		"crashes behind it":       {[]string{"pause", "crash", "a", "crash", "b"}, []error{nil}, "[pause | resumed crash a crash b]", "<nil>"},
		"a pause before a crash":  {[]string{"pause-and-crash", "pause", "a"}, []error{nil, nil}, "[pause-and-crash pause | | resumed a]", "crashed"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var seen []string
				sys, resumes := es.New(es.Config{}), make(chan func(error), 2)
				sh, err := es.SpawnShards(sys, es.ShardsConfig{Kind: "pauser", New: func(string) es.Actor { return &pauser{&seen, resumes} }})
				if err != nil {
					t.Fatal(err)
				}
				defer sh.Stop(sys)
				defer sys.Close()
				q := sh.Ask(t.Context(), "x", c.told[0])
				for _, m := range c.told[1:] {
					sh.Tell("x", m)
				}
				for _, err := range c.with {
					synctest.Wait()
					seen = append(seen, "|")
					(<-resumes)(err)
				}
				synctest.Wait()
				if _, err := q.Await(t.Context()); fmt.Sprint(seen) != c.want || !strings.Contains(fmt.Sprint(err), c.answer) || sh.Resident() != 0 {
					t.Errorf("saw %v, answered %v, %d in memory; want %s, %s, 0", seen, err, sh.Resident(), c.want, c.answer)
				}
			})
		})
	}
}

// meeter is an actor that blocks until all other meeters are running too.
type meeter struct{ all *sync.WaitGroup }

func (a meeter) Receive(c *es.Context) {
	if _, ok := c.Message().(es.Started); ok {
		a.all.Done()
		a.all.Wait()
	}
}

// A blocked actor must not keep other actors from running. If it does, all goroutines block and synctest fails the
// test.
func TestNoTurnWaitsForABlockedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sys := es.New(es.Config{})
		defer sys.Close()
		for round := range 2 { // the second round reuses idle goroutines but needs more
			const n = 600
			var all sync.WaitGroup
			all.Add(n)
			for i := range n {
				if _, err := sys.Spawn(fmt.Sprint(round, "-", i), func() es.Actor { return meeter{&all} }); err != nil {
					t.Fatal(err)
				}
			}
			all.Wait()
			synctest.Wait()
		}
	})
}
