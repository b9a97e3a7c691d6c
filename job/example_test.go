package job_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/job"
)

// Square is a kind of job. The client and the worker share this definition.
var Square = job.Define[int, int]("square")

func square(_ context.Context, n int) (int, error) {
	if n < 0 {
		return 0, job.Permanent(errors.New("only what is not negative"))
	}
	return n * n, nil
}

// A handler can be tested in one line, on an in-memory cluster.
func ExampleKind_Run() {
	t := new(testing.T) // in a real test, use its t
	lab := entropytest.Serve(t, Square.Handle(square))

	nine, err := Square.Run(context.Background(), lab, 3)
	fmt.Println(nine, err)
	// Output: 9 <nil>
}

// Each yields results in order of completion. A job that has failed permanently yields an error.
func ExampleEach() {
	ctx := context.Background()
	lab := entropytest.Serve(new(testing.T), Square.Handle(square))

	calls, err := Square.StartAll(ctx, lab, []int{1, 2, -3, 4})
	if err != nil {
		log.Fatal(err)
	}
	var good []int
	for done := range job.Each(ctx, lab, calls) {
		if failed, ok := errors.AsType[*job.Failed](done.Err); ok {
			fmt.Println("call", done.Index, failed.Job.State, "because", failed.Job.Message)
			continue
		}
		good = append(good, done.Out)
	}
	slices.Sort(good)
	fmt.Println(good)
	// Output:
	// call 2 failed because only what is not negative
	// [1 4 16]
}

// Identical submissions are deduplicated into one job. With a period of 0, that lasts until it fails, or a day after it succeeds.
func ExampleUnique() {
	ctx := context.Background()
	lab := entropytest.Serve(new(testing.T), Square.Handle(square))

	first, err := Square.Start(ctx, lab, 7, job.Unique(0))
	if err != nil {
		log.Fatal(err)
	}
	again, err := Square.Start(ctx, lab, 7, job.Unique(0))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(first.ID() == again.ID())
	// Output: true
}

// Timeouts, retries and resources are fields of the job's spec.
func ExampleWith() {
	ctx := context.Background()
	lab := entropytest.Serve(new(testing.T), Square.Handle(square))

	n, err := Square.Run(ctx, lab, 5, job.With(func(s *job.Spec) {
		s.Retry = job.Retry{MaxAttempts: 10}
		s.RunTimeout = job.Duration(time.Minute)
		s.Priority = 50
	}))
	fmt.Println(n, err)
	// Output: 25 <nil>
}
