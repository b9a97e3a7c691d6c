package spool

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// openSlow returns a spool whose fsyncs each block until the test completes them.
func openSlow(t *testing.T, compactAt int64) (*Spool, *memory) {
	m := newMemory(nil)
	s, err := open(Config{Path: spoolName, CompactAt: compactAt}, m)
	if err != nil {
		t.Fatal(err)
	}
	m.begun, m.finish = make(chan struct{}, 10), make(chan struct{})
	t.Cleanup(func() {
		close(m.finish)
		s.Close()
	})
	return s, m
}

func TestHeldDuringASlowSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := openSlow(t, 0)
		heartbeat := func() ([]entropy.Held, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return s.Held(ctx)
		}
		s.Start([]Start{start("a")})
		s.Exit(exit("a"))
		<-m.begun
		await.Elapse(syncTimeout - time.Second)
		if held, err := heartbeat(); err != nil || len(held) != 1 || held[0].Spooled {
			t.Errorf("slow disk: got %+v, %v; want one running assignment", held, err)
		}
		await.Elapse(time.Second)
		if _, err := heartbeat(); entropy.ErrorCode(err) != entropy.CodeUnavailable {
			t.Errorf("hung disk: got %v, want an error with CodeUnavailable", err)
		}
		m.finish <- struct{}{}
		if held, err := heartbeat(); err != nil || len(held) != 1 || !held[0].Spooled {
			t.Errorf("recovered disk: got %+v, %v; want one result", held, err)
		}
	})
}

func TestASlowDiskPostponesCompaction(t *testing.T) {
	const compactAt = 4 << 10
	for _, c := range []struct {
		sync      time.Duration
		size      int64
		compacted bool
	}{{0, compactAt, true}, {slowSync, compactAt, false}, {slowSync, slowGrowth * compactAt, true}} {
		synctest.Test(t, func(t *testing.T) {
			s, m := openSlow(t, compactAt)
			for a := start("a"); s.size < c.size; {
				s.Start([]Start{a})
				s.Decide([]Decision{{AssignmentID: a.AssignmentID}})
			}
			<-m.begun
			await.Elapse(c.sync)
			m.finish <- struct{}{}
			if err := s.Sync(t.Context()); err != nil || s.size < compactAt != c.compacted {
				t.Errorf("%+v: the spool has %d bytes, error %v", c, s.size, err)
			}
		})
	}
}
