package retry_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
)

func TestSleep(t *testing.T) {
	const never = time.Hour
	for _, c := range []struct {
		name                string
		d, cancelAt, wakeAt time.Duration
		took                time.Duration
		err                 error
	}{
		{"whole duration", time.Minute, never, never, time.Minute, nil},
		{"canceled", time.Minute, time.Second, never, time.Second, context.Canceled},
		{"woken", time.Minute, never, time.Second, time.Second, nil},
		{"zero", 0, never, never, 0, nil},
		{"negative", -time.Minute, never, never, 0, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				wake := make(chan struct{})
				defer time.AfterFunc(c.cancelAt, cancel).Stop()
				defer time.AfterFunc(c.wakeAt, func() { close(wake) }).Stop()
				start := time.Now()
				err := retry.SleepOrWake(ctx, c.d, wake)
				if took := time.Since(start); took != c.took || !errors.Is(err, c.err) {
					t.Errorf("returned %v after %s, want %v after %s", err, took, c.err, c.took)
				}
			})
		})
	}
}

// Sleep reports a canceled context even if the duration is zero, so that a loop around it still ends.
func TestEndedContextIsAlwaysReported(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, d := range []time.Duration{-1, 0, 1, time.Hour} {
		if err := retry.Sleep(ctx, d); !errors.Is(err, context.Canceled) {
			t.Errorf("Sleep(%s) = %v, want context.Canceled", d, err)
		}
	}
}
