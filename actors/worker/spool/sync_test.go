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
func openSlow(t *testing.T) (*Spool, *memory) {
	m := newMemory(nil)
	s, err := open(Config{Path: spoolName}, m)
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
		s, m := openSlow(t)
		heartbeat := func() ([]entropy.Held, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return s.Held(ctx)
		}
		s.Start([]Start{start("a")})
		s.Exit(exit("a"))
		<-m.begun
		await.Elapse(syncTimeout - time.Second)
		if held, err := heartbeat(); err != nil || len(held) != 1 || !held[0].Spooled {
			t.Errorf("slow disk: got %+v, %v; want one result", held, err)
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
