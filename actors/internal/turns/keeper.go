package turns

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/lender"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// rivalInterval is how often the keeper asks the scheduler what waits for the places of runners.
const rivalInterval = 500 * time.Millisecond

// keeper is the actor that carries out the lender's plans.
type keeper struct {
	s     *Service
	timer *time.Timer
	asked time.Time // when it last asked for the rivals
}

// The keeper's messages.
type (
	replan    struct{}
	orderDone struct{}
)

// Receive handles one message.
func (k *keeper) Receive(c *es.Context) {
	switch c.Message().(type) {
	case es.Started, replan:
		k.stopTimer()
		k.carryOut(c, k.s.lender.Plan())
	case es.Stopped:
		k.stopTimer()
	}
}

func (k *keeper) stopTimer() {
	if k.timer != nil {
		k.timer.Stop()
	}
}

func (k *keeper) carryOut(c *es.Context, p lender.Plan) {
	s := k.s
	do := func(order func(context.Context)) {
		c.Go(func() any {
			ctx, cancel := context.WithTimeout(context.Background(), roundTimeout)
			defer cancel()
			order(ctx)
			return orderDone{}
		})
	}
	for _, start := range p.Start {
		do(func(ctx context.Context) {
			s.lender.Submitted(start.Kind, s.cfg.Kinds.StartRunner(ctx, start))
		})
	}
	for _, stop := range p.Stop {
		do(func(ctx context.Context) { _ = s.stopRunner(ctx, stop.Runner, jobs.Cancel{Message: stop.Why}) }) // the lender repeats the order
	}
	for _, f := range p.Fail {
		do(func(ctx context.Context) { s.countFailure(ctx, &f) })
	}
	if p.Serving && time.Since(k.asked) >= rivalInterval {
		k.asked = time.Now()
		do(s.noteRivals)
	}
	if p.Next > 0 {
		k.timer = c.After(p.Next, replan{})
	}
}

// stopRunner cancels a runner, unless it has ended.
func (s *Service) stopRunner(ctx context.Context, id entropy.JobID, why jobs.Cancel) error {
	_, err := s.cfg.Jobs.Command(ctx, id, &job.Command{Cmd: why})
	if entropy.ErrorCode(err) == entropy.CodeConflict {
		return nil
	}
	return err
}

func (s *Service) countFailure(ctx context.Context, f *lender.Failure) {
	defer f.Done()
	at, kind := turnbox.PositionOf(f.Job), s.cfg.Kinds.Of(f.Job)
	if at.Done = f.After; kind == nil {
		return
	}
	if err := s.failTurn(ctx, at, kind, f.Why, true); err != nil { // back off without a record
		_ = retry.Sleep(ctx, retryInterval)
	}
}

func (s *Service) noteRivals(ctx context.Context) {
	if rivals, err := s.cfg.Rivals(ctx); err == nil {
		s.lender.SetRivals(rivals)
	}
}
