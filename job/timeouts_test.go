package job_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/job"
)

// An actor collects orders until it is idle, and then ships each with a child job. Its first two attempts fail at
// varying points, and a new order arrives at each failure. Every order must still ship exactly once.
func TestRetryTimesOutAtTheSamePlace(t *testing.T) {
	testenv.Integration(t)
	for name, stop := range map[string]job.ReceiveOption{"idle": job.Idle(0), "childless": job.WhileChildren} {
		for saves := range 8 {
			for failures := range 9 {
				t.Run(fmt.Sprint(name, saves, failures), func(t *testing.T) { shipOrders(t, stop, saves, []int{failures / 3, failures % 3, -1}) })
			}
		}
	}
}

// shipOrders runs the actor. The argument saves is a bit mask of the points at which the actor saves its state. For
// each attempt, failAt holds the child after which that attempt fails.
func shipOrders(t *testing.T, stop job.ReceiveOption, saves int, failAt []int) {
	var mu sync.Mutex
	var shipped, sent []int
	ship := job.Define[[]int, any]("ship")
	shop := job.Define[any, any]("shop", job.Actor())
	lab := entropytest.Serve(t, ship.Handle(func(_ context.Context, batch []int) (any, error) {
		mu.Lock()
		defer mu.Unlock()
		shipped = append(shipped, batch[0]) // ship only the first order; the rest make the child's spec depend on all orders received
		return nil, nil
	}), shop.Handle(func(ctx context.Context, _ any) (any, error) {
		r := job.Current(ctx)
		orders, err := job.Load[[]int](ctx)
		order := func() {
			mu.Lock()
			defer mu.Unlock()
			err, sent = errors.Join(err, r.Self().Send(ctx, len(sent))), append(sent, len(sent))
		}
		save := func(place int) {
			if saves&place != 0 {
				err = errors.Join(err, job.Save(ctx, orders))
			}
		}
		for i := 0; i < 3 && r.Attempt == 1; i++ {
			order()
		}
		if saves&(2|4) == 0 { // a send that differs in each attempt must not affect the loop
			err = errors.Join(err, r.Self().Send(ctx, r.Attempt, job.Delay(time.Hour)))
		}
		for step := 0; ; {
			for m, failed := range job.Receive[int](ctx, stop) {
				orders, err = append(orders, m.Body), errors.Join(err, failed)
				save(1)
			}
			if len(orders) == 0 {
				return nil, err
			}
			for save(2); len(orders) > 0; step++ {
				if _, failed := ship.Run(ctx, r.Lab(), orders); failed != nil || step == failAt[r.Attempt-1] {
					order()
					return nil, job.RetryAfter(errors.New("crash"), time.Millisecond)
				}
				orders = orders[1:]
				save(4)
			}
		}
	}))
	if _, err := shop.Run(t.Context(), lab, nil); err != nil || !slices.Equal(shipped, sent) {
		t.Errorf("shipped %v of %v: %v", shipped, sent, err)
	}
}

// If an earlier attempt received a message, a retry gets that message instead of timing out. Here the message is the earlier
// attempt's timer. The retry then sets an identical timer, which must be delivered too, not dropped as a duplicate.
func TestRetryGetsWhatWasReceived(t *testing.T) {
	driver := job.Define[any, []string]("driver", job.Actor())
	lab := entropytest.Serve(t, driver.Handle(func(ctx context.Context, _ any) (got []string, err error) {
		receive := func(options ...job.ReceiveOption) {
			for m, failed := range job.Receive[string](ctx, options...) {
				got, err = append(got, m.Body), errors.Join(err, failed)
				break
			}
		}
		receive(job.Idle(0))
		err = errors.Join(err, job.Current(ctx).Self().Send(ctx, "flush", job.Delay(time.Millisecond)))
		if receive(job.Idle(time.Minute)); job.Current(ctx).Attempt == 1 {
			return nil, job.RetryAfter(errors.New("crash"), time.Millisecond)
		}
		return got, err
	}))
	if got, err := driver.Run(t.Context(), lab, nil); err != nil || !slices.Equal(got, []string{"flush", "flush"}) {
		t.Errorf("got %q, %v", got, err)
	}
}
