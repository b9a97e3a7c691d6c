package job_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/job"
)

// Score is what a trial tells its parent after each epoch.
type Score struct {
	Epoch int
	Loss  float64
}

// The two kinds of job. Both are actors: a trial needs a token to send messages.
var (
	Trial = job.Define[float64, float64]("trial", job.Actor())
	Tune  = job.Define[[]float64, float64]("tune", job.Actor())
)

const epochs = 20

// trial minimizes x² by gradient descent at one learning rate.
func trial(ctx context.Context, rate float64) (loss float64, err error) {
	x := 10.0
	for epoch := 0; epoch < epochs && err == nil; epoch++ {
		x -= rate * 2 * x
		loss = x * x
		err = job.Current(ctx).Parent().Send(ctx, Score{epoch, loss})
	}
	return loss, err
}

// tune starts a trial for each rate, cancels those that fall behind, and returns the best loss.
func tune(ctx context.Context, rates []float64) (float64, error) {
	if _, err := Trial.StartAll(ctx, job.Current(ctx).Lab(), rates); err != nil {
		return 0, err
	}
	best := map[int]float64{} // need not be saved: a later attempt receives every score again
	for m, err := range job.Receive[Score](ctx, job.WhileChildren) {
		if err != nil {
			return 0, err
		}
		if low, ok := best[m.Body.Epoch]; !ok || m.Body.Loss < low {
			best[m.Body.Epoch] = m.Body.Loss
		} else if m.Body.Loss > 2*low {
			_, _ = m.From.Cancel(ctx) // it may have ended already
		}
	}
	loss, ok := best[epochs-1]
	if !ok {
		return 0, job.Permanent(errors.New("no trial finished"))
	}
	return loss, nil
}

// In this parameter search, the parent receives its children's scores and cancels the bad trials early.
func ExampleReceive() {
	lab := entropytest.Serve(new(testing.T), Tune.Handle(tune), Trial.Handle(trial))

	loss, err := Tune.Run(context.Background(), lab, []float64{0.1, 0.01, 1.1})
	fmt.Printf("%.4f %v\n", loss, err)
	// Output: 0.0133 <nil>
}

// A snooze does not count toward the attempt limit, so this job runs three times although it may fail only once.
func ExampleSnooze() {
	poll := job.Define[string, int]("poll", job.With(func(s *job.Spec) { s.Retry.MaxAttempts = 1 }))
	lab := entropytest.Serve(new(testing.T), poll.Handle(func(ctx context.Context, _ string) (int, error) {
		attempt := job.Current(ctx).Attempt
		if attempt < 3 {
			return 0, job.Snooze(time.Millisecond)
		}
		return attempt, nil
	}))

	fmt.Println(poll.Run(context.Background(), lab, "report.pdf"))
	// Output: 3 <nil>
}
