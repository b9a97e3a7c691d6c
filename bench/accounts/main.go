// Command accounts is the Go worker of the actor benchmark. Its only argument is its data directory.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/job"
)

type deposit struct {
	Cents  int `json:"cents"`
	WaitMS int `json:"wait_ms"` // stands for I/O in the turn
}

func account(_ *job.Turn, balance *int, d deposit) (any, error) {
	time.Sleep(time.Duration(d.WaitMS) * time.Millisecond) //nolint:forbidigo // the workload
	*balance += d.Cents
	return *balance, nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := fabric.Serve(ctx, fabric.WorkerConfig{DataDir: os.Args[1], Name: "go"}, job.DefineActor[int, deposit]("go").Handle(account))
	if stop(); err != nil {
		log.Fatal(err)
	}
}
