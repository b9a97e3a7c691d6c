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
	"github.com/entropy-fabric/entropy/job"
)

// An actor collects orders until it is idle, and then ships each. Whichever two steps fail, and although a
// new order arrives at each failure, every order ships once.
func TestRetryTimesOutAtTheSamePlace(t *testing.T) {
	for name, stop := range map[string]job.ReceiveOption{"idle": job.Idle(0), "childless": job.WhileChildren} {
		for saves := range 8 {
			for failures := range 9 {
				t.Run(fmt.Sprint(name, saves, failures), func(t *testing.T) { shipOrders(t, stop, saves, []int{failures / 3, failures % 3, -1}) })
			}
		}
	}
}

// shipOrders saves at the places that the bits of saves select. Each attempt fails after the child that failAt names.
func shipOrders(t *testing.T, stop job.ReceiveOption, saves int, failAt []int) {
	var mu sync.Mutex
	var shipped, sent []int
	ship := job.Define[[]int, any]("ship")
	shop := job.Define[any, any]("shop", job.Actor())
	lab := entropytest.Serve(t, ship.Handle(func(_ context.Context, batch []int) (any, error) {
		mu.Lock()
		defer mu.Unlock()
		shipped = append(shipped, batch[0]) // the whole batch identifies the child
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

// Timeouts are replayed although messages and other timeouts followed them, also after a rejection.
func TestEarlierTimeoutsAreReplayed(t *testing.T) {
	echo, driver := job.Define[[]int, []int]("echo"), job.Define[any, []int]("driver", job.Actor())
	lab := entropytest.Serve(t, echo.Handle(func(_ context.Context, in []int) ([]int, error) { return in, nil }),
		driver.Handle(func(ctx context.Context, _ any) (counts []int, err error) {
			r := job.Current(ctx)
			for i, options := range [][]job.ReceiveOption{{job.Idle(0)}, {job.Ends, job.WhileChildren}, {job.Idle(0)}} {
				counts = append(counts, 0)
				for range job.Receive[int](ctx, options...) {
					counts[i]++
				}
				if r.Attempt == 1 {
					err = errors.Join(err, r.Self().Send(ctx, []any{1, 2, "wrong type"}[i]))
				}
			}
			counts, failed := echo.Run(ctx, r.Lab(), counts)
			for _, wrong := range job.Receive[int](ctx, job.Idle(0)) {
				return nil, wrong
			}
			return append(counts, r.Attempt), errors.Join(err, failed)
		}))
	if got, err := driver.Run(t.Context(), lab, nil); err != nil || !slices.Equal(got, []int{0, 1, 1, 2}) {
		t.Errorf("got %v, %v", got, err)
	}
}
