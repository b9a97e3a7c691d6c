// Command tune is a worker for a parameter search that stops its bad trials early.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/job"
)

// Score is what a trial tells its parent after each epoch.
type Score struct {
	Epoch int
	Loss  float64
}

// The two kinds of job. Both are actors: a trial needs an actor's token to send messages.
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
	best := map[int]float64{} // a later attempt receives all scores again
	for m, err := range job.Receive[Score](ctx, job.WhileChildren) {
		if err != nil {
			return 0, err
		}
		if low, ok := best[m.Body.Epoch]; !ok || m.Body.Loss < low {
			best[m.Body.Epoch] = m.Body.Loss
		} else if m.Body.Loss > 2*low {
			_, _ = m.From.Cancel(ctx) // the trial may have ended already
		}
	}
	loss, ok := best[epochs-1]
	if !ok {
		return 0, job.Permanent(errors.New("no trial finished"))
	}
	return loss, nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// One slot is enough, because tune gives up its slot while it waits for the trials.
	err := fabric.Serve(ctx, fabric.WorkerConfig{Slots: 1}, Tune.Handle(tune), Trial.Handle(trial))
	stop()
	if err != nil {
		log.Fatal(err)
	}
}
