package entropytest_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/job"
)

// A diary records its messages and notices, and replies with all of them.
var diaries = job.DefineActor[[]string, string]("diary")

// withDiaries runs a test in virtual time. The diaries call act for each message.
func withDiaries(t *testing.T, act func(*job.Turn, string) error, test func(*testing.T, job.Lab)) {
	diary := diaries.Handle(func(turn *job.Turn, seen *[]string, m string) (any, error) {
		if end := turn.Ended(); end != nil {
			m = string(end.State) + string(end.Result)
		} else if back := turn.Returned(); back != nil {
			m = back.To.String() + " returned " + string(back.Body)
		}
		if m != "" {
			*seen = append(*seen, m)
		}
		return *seen, act(turn, m)
	})
	double := job.Define[int, int]("double").Handle(func(_ context.Context, n int) (int, error) { return 2 * n, nil })
	picky := pickies.Handle(func(*job.Turn, *int, int) (any, error) { return nil, job.Permanent(errors.New("no")) })
	synctest.Test(t, func(t *testing.T) { test(t, entropytest.Serve(t, diary, double, picky)) })
}

var pickies = job.DefineActor[int, int]("picky")

// tell sends a message to a diary, lets a minute pass, and checks what the diary has seen.
func tell(t *testing.T, lab job.Lab, name, message string, want ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	err := diaries.Named(name).Send(ctx, lab, message)
	<-time.After(time.Minute)
	var seen []string
	if err := errors.Join(err, diaries.Named(name).Ask(ctx, lab, "", &seen)); err != nil || !slices.Equal(seen, want) {
		t.Fatalf("%s has seen %q, want %q: %v", name, seen, want, err)
	}
}

func TestAskWithoutWorkerSaysWhy(t *testing.T) {
	withDiaries(t, nil, func(t *testing.T, lab job.Lab) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := job.DefineActor[int, int]("unserved").Named("a").Ask(ctx, lab, 1, nil)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), `cannot start: no worker provides the Go handler "unserved"`) {
			t.Errorf("the ask returned %v", err)
		}
	})
}

func TestTurnEffects(t *testing.T) {
	withDiaries(t, func(turn *job.Turn, m string) error {
		switch m {
		case "arm":
			turn.Timer("alarm", 90*time.Second, "ring")
		case "disarm":
			turn.Timer("alarm", 0, nil)
		case "start":
			turn.Start(job.Spec{Handler: "double", Payload: []byte("21")})
		case "invalid":
			turn.Start(job.Spec{})
		case "cancel":
			turn.Cancel(turn.Start(job.Spec{Handler: "unserved"}))
		case "bounce":
			turn.Send(pickies.Named("p"), 7)
		case "finish":
			turn.Send(diaries.Named("heir"), "from "+turn.Name())
			turn.Finish("done")
		}
		return nil
	}, func(t *testing.T, lab job.Lab) {
		tell(t, lab, "a", "arm", "arm")
		tell(t, lab, "a", "arm", "arm", "arm")
		tell(t, lab, "a", "", "arm", "arm", "ring")
		tell(t, lab, "b", "arm", "arm")
		tell(t, lab, "b", "disarm", "arm", "disarm")
		tell(t, lab, "c", "start", "start", "succeeded42")
		tell(t, lab, "d", "invalid", "invalid", "failed")
		tell(t, lab, "e", "cancel", "cancel", "canceled")
		tell(t, lab, "f", "bounce", "bounce", "picky/p returned 7")
		tell(t, lab, "a", "finish")
		tell(t, lab, "heir", "", "from a")
		if err := pickies.Named("p").Ask(t.Context(), lab, 1, nil); !errors.Is(err, job.ErrRejected) {
			t.Errorf("a rejected ask returned %v", err)
		}
	})
}

func TestAskOfHeldActor(t *testing.T) {
	var fixed atomic.Bool
	withDiaries(t, func(turn *job.Turn, m string) error {
		if m == "pay" {
			turn.Send(diaries.Named("b"), "credit")
		}
		if !fixed.Load() {
			panic("a bug")
		}
		return nil
	}, func(t *testing.T, lab job.Lab) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := diaries.Named("a").Ask(ctx, lab, "pay", nil, job.Key("k"))
		if !errors.Is(err, job.ErrTurnFailed) || errors.Is(err, job.ErrRejected) || !strings.Contains(err.Error(), "panic: a bug") {
			t.Errorf("the first ask returned %v", err)
		}
		err = errors.Join(diaries.Named("a").Send(ctx, lab, "note"), diaries.Named("a").Ask(ctx, lab, "pay", nil, job.Key("k")))
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "stays in its mailbox (it is held: message 2: panic: a bug;") {
			t.Errorf("the ask returned %v", err)
		}
		fixed.Store(true)
		if err := errors.Join(diaries.Define(t.Context(), lab), diaries.Named("a").Ask(t.Context(), lab, "pay", nil, job.Key("k"))); err != nil {
			t.Fatal(err)
		}
		tell(t, lab, "a", "", "note", "pay")
		tell(t, lab, "b", "", "credit")
	})
}

func TestTurnCannotUseItsClient(t *testing.T) {
	withDiaries(t, func(turn *job.Turn, _ string) error {
		run, ctx := job.Current(turn.Context()), context.Background()
		_, err := job.Start(ctx, run.Lab(), job.Spec{Handler: "double"})
		for i, err := range []error{err, pickies.Named("p").Send(ctx, run.Lab(), 1), run.Self().Send(ctx, "again")} {
			if err == nil || !strings.Contains(strings.ToLower(err.Error()), "turn") {
				t.Errorf("call %d returned %v", i, err)
				return errors.New("not refused")
			}
		}
		return nil
	}, func(t *testing.T, lab job.Lab) { tell(t, lab, "a", "x", "x") })
}
