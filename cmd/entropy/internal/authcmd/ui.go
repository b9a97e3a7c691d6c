package authcmd

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const uiLong = `Open the web console in a browser, logged in as the current user.

The printed URL contains a code that logs in one browser, once, within ten minutes. The
browser then stays logged in for a week, or until you sign out.

Browsers do not trust the control plane's CA. If the control plane requires TLS, the command
therefore serves the console through a local proxy until you press Ctrl-C. With --no-open
it prints the control plane's own URL and exits, and the browser asks whether you trust
the certificate.`

func uiCommand(a *cli.App) *cobra.Command {
	var noOpen bool
	c := &cobra.Command{
		Use:     "ui",
		Short:   "Open the web console in a browser",
		Long:    uiLong,
		Example: "  entropy ui\n  entropy ui --no-open",
		Args:    cli.Argument(0, 0, ""),
	}
	c.Flags().BoolVar(&noOpen, "no-open", false, "print the URL and exit")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		client, err := a.ConnectHTTP()
		if err != nil {
			return err
		}
		login, err := client.Login(ctx)
		if err != nil {
			return err
		}
		session, err := client.Session(ctx)
		if err != nil {
			return err
		}
		address, wait := strings.TrimSuffix(client.Server(), "/"), func() error { return nil }
		if session.Address == strings.Replace(address, "https://", "http://", 1) { // TLS is optional on loopback
			address = session.Address
		}
		if strings.HasPrefix(address, "https:") && !noOpen {
			if address, wait, err = startProxy(ctx, client); err != nil {
				return err
			}
		}
		a.Printf("%s%s\n", address, login.Path)
		if !noOpen && cli.IsTerminal(a.Stdout) {
			openBrowser(ctx, address+login.Path)
		}
		return wait()
	})
}

// startProxy starts a proxy to the control plane on a loopback address. The wait function blocks until ctx is canceled
// or the proxy fails.
func startProxy(ctx context.Context, client *entropy.Client) (address string, wait func() error, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	server := &http.Server{Handler: client.Proxy(), ReadHeaderTimeout: 5 * time.Second}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	return "http://" + l.Addr().String(), func() error {
		select {
		case err := <-ended:
			return err
		case <-ctx.Done():
			if err := server.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
				return err
			}
			return nil
		}
	}, nil
}

// openBrowser opens address in the default browser. It ignores failures, since the address has been printed.
func openBrowser(ctx context.Context, address string) {
	program := map[string]string{"darwin": "open"}[runtime.GOOS]
	program = cmp.Or(program, "xdg-open")
	if path, err := exec.LookPath(program); err == nil {
		_ = exec.CommandContext(context.WithoutCancel(ctx), path, address).Start()
	}
}
