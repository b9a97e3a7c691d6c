// Command order serves orders for videos. Each encodes its video in a child job, and publishes it once a person approves.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/job"
)

type video struct {
	File string `json:"file"`
}

type order struct {
	Step, URL, Problem string
}

var (
	orders  = job.DefineActor[order, video]("order")
	encode  = job.Define[video, video]("encode")
	publish = job.DefineAction[video, string]("publish", job.Approval(),
		job.WithAction(func(a *actions.ActionSpec) { a.Retry.Max = 5 })) // it is safe to repeat

	errPlaced = &job.Error{Code: "AlreadyPlaced", Message: "the order was already placed"}
)

// advance runs for each message, and for the end of each child. A message without a file only asks for the state.
func advance(t *job.Turn, o *order, m video) (any, error) {
	var problem error
	if encoded, ok := encode.Ended(t); ok {
		if problem = encoded.Err; problem == nil {
			publish.StartIn(t, encoded.Out)
			o.Step = "publishing"
		}
	} else if published, ok := publish.Ended(t); ok {
		o.Step, o.URL, problem = "published", published.Out, published.Err
	} else if m.File != "" {
		if o.Step != "" {
			return nil, job.Permanent(errPlaced)
		}
		encode.StartIn(t, m)
		o.Step = "encoding"
	}
	if problem != nil {
		o.Step, o.Problem = "failed", problem.Error()
	}
	return o, nil
}

func encodeVideo(_ context.Context, v video) (video, error) { return video{v.File + ".av1"}, nil }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := fabric.Serve(ctx, fabric.WorkerConfig{}, orders.Serve(advance), encode.Handle(encodeVideo))
	if stop(); err != nil {
		log.Fatal(err)
	}
}
