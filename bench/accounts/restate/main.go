// Command restate serves the account of the actor benchmark as a virtual object of Restate. Its only argument is its address.
package main

import (
	"context"
	"log"
	"log/slog"
	"os"
	"time"

	restate "github.com/restatedev/sdk-go"
	"github.com/restatedev/sdk-go/server"
)

type deposit struct {
	Cents  int `json:"cents"`
	WaitMS int `json:"wait_ms"` // stands for I/O; like Entropy's, it gets no journal entry of its own
}

func account(ctx restate.ObjectContext, d deposit) (int, error) {
	balance, err := restate.Get[int](ctx, "balance")
	if err != nil {
		return 0, err
	}
	time.Sleep(time.Duration(d.WaitMS) * time.Millisecond)
	restate.Set(ctx, "balance", balance+d.Cents)
	return balance + d.Cents, nil
}

func main() {
	slog.SetLogLoggerLevel(slog.LevelWarn) // the SDK would log two lines for each ask
	object := restate.NewObject("account").Handler("deposit", restate.NewObjectHandler(account))
	log.Fatal(server.NewRestate().Bind(object).Start(context.Background(), os.Args[1]))
}
