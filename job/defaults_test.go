package job_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/job"
)

type invoice struct{ cents int }

func TestNoValueIsLostSilently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		bill, draft := job.Define[invoice, int]("bill"), job.Define[int, invoice]("draft")
		clerk := job.Define[any, any]("clerk", job.Actor())
		lab := entropytest.Serve(t,
			bill.Handle(func(_ context.Context, i invoice) (int, error) { return i.cents, nil }),
			draft.Handle(func(_ context.Context, n int) (invoice, error) { calls.Add(1); return invoice{n}, nil }),
			clerk.Handle(func(ctx context.Context, _ any) (any, error) { return nil, job.Save(ctx, invoice{1}) }))
		ctx := t.Context()
		errs := map[string]error{}
		_, errs["input"] = bill.Run(ctx, lab, invoice{500})
		_, errs["result"] = draft.Run(ctx, lab, 500)
		_, errs["payload"] = job.Define[map[string]int, int]("bill").Run(ctx, lab, map[string]int{"cents": 500})
		actor, err := clerk.Start(ctx, lab, nil)
		if err != nil {
			t.Fatal(err)
		}
		errs["message"] = actor.Send(ctx, invoice{500})
		_, errs["saved state"] = actor.Result(ctx)
		for what, err := range errs {
			if err == nil || !strings.Contains(err.Error(), "cents") {
				t.Errorf("the error for a %s does not name the field: %v", what, err)
			}
		}
		if calls.Load() != 1 {
			t.Errorf("the handler whose result was refused ran %d times", calls.Load())
		}
	})
}

func TestHandlerOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		charge, over := job.Define[int, int]("charge"), time.Now().Add(4*time.Minute)
		lab := entropytest.Serve(t, charge.Handle(func(_ context.Context, n int) (int, error) {
			if n < 0 || time.Now().Before(over) {
				return 0, errors.New("the bank is down")
			}
			return n, nil
		}))
		if n, err := charge.Run(t.Context(), lab, 5); n != 5 || err != nil {
			t.Errorf("got %d, %v", n, err)
		}
		_, err := charge.Run(t.Context(), lab, -1)
		if failed, ok := errors.AsType[*job.Failed](err); !ok || failed.Job.Failures != 10 {
			t.Errorf("a handler that always fails ended with %v", err)
		}
	})
}

func TestFailureFreesUniqueKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const failures = 9
		var calls atomic.Int32
		report := job.Define[int, int]("report", job.Unique(0))
		lab := entropytest.Serve(t, report.Handle(func(context.Context, int) (int, error) {
			if n := calls.Add(1); n > failures {
				return int(n), nil
			}
			return 0, job.Permanent(errors.New("no data yet"))
		}))
		for i := range failures + 3 {
			twins, err := report.StartAll(t.Context(), lab, []int{1, 1})
			if err != nil || twins[0].ID() != twins[1].ID() {
				t.Fatalf("submission %d is not one job: %v", i, err)
			}
			if n, err := twins[0].Result(t.Context()); (err != nil) != (i < failures) || err == nil && n != failures+1 {
				t.Fatalf("submission %d returned %d, %v", i, n, err)
			}
		}
	})
}
