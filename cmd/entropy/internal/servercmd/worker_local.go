//go:build linux || darwin

package servercmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// addressInterval is how often a worker rereads the address of the control plane on its host.
const addressInterval = 2 * time.Second

var errControlMoved = errors.New("the control plane on this host has a new address")

// followLocalControl runs a worker. If the worker uses the control plane on this host, followLocalControl watches that
// control plane's URL, which changes when a new --listen moves it or turns TLS on. It then reopens the worker with the
// new URL. Jobs keep running.
func followLocalControl(ctx context.Context, a *cli.App, conf fabric.WorkerConfig, allowSleep bool) error {
	dir, err := a.Finder().ControlDir()
	published := func() string {
		text, _ := os.ReadFile(filepath.Join(dir, fabric.URLFile)) // the file is missing while this host is a standby
		return strings.TrimSpace(string(text))
	}
	given := strings.Replace(conf.Server, "://localhost:", "://127.0.0.1:", 1)
	url := published()
	if err != nil || url == "" || url != given && url != strings.Replace(given, "http://", "https://", 1) {
		return runWorker(ctx, conf, allowSleep, nil)
	}
	for {
		conf.Server = url
		session, end := context.WithCancelCause(ctx)
		go func(current string) {
			for retry.Sleep(session, addressInterval) == nil {
				if next := published(); next != "" && next != current {
					url = next
					end(errControlMoved)
					return
				}
			}
		}(url)
		err := runWorker(session, conf, allowSleep, nil)
		end(nil)
		if err != nil || ctx.Err() != nil || !errors.Is(context.Cause(session), errControlMoved) {
			return err
		}
		conf.Logger.Info("the control plane on this host has moved", "from", conf.Server, "to", url)
	}
}
