package authcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
)

const loginLong = `Log in to a control plane and save the address and token for later commands. An admin
creates your token with entropy user add. The command prompts for it, or reads it from
standard input or --token-file.

ENTROPY_SERVER, ENTROPY_TOKEN and the corresponding flags take precedence over the saved
login. To remove it, run entropy logout.`

func loginCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "login [SERVER]",
		Short: "Log in to a control plane",
		Long:  loginLong,
		Example: `  entropy login https://lab1:7600
  entropy login https://lab1:7600 < alice.token`,
		Args: cli.Argument(0, 1, "a control plane's address"),
	}
	return a.Command(c, func(ctx context.Context, args []string) error {
		file := a.Finder().LoginFile()
		if file == "" {
			return cli.Usagef("cannot save the login: no home directory is set").WithHint("set HOME or XDG_CONFIG_HOME, or use ENTROPY_SERVER and ENTROPY_TOKEN_FILE")
		}
		if len(args) > 0 {
			a.Global.Server = args[0]
		}
		server, err := a.Finder().Address()
		if err != nil {
			return err
		}
		token, err := askToken(a)
		if err != nil {
			return err
		}
		roots, err := a.Finder().Roots(server, token)
		if err != nil {
			return err
		}
		proxy, err := a.Finder().Proxy()
		if err != nil {
			return err
		}
		var standbys []string
		conf := a.Finder().Certified(entropy.ClientConfig{Server: server, Token: token, RootCAs: roots, Proxy: proxy})
		conf.OnStandbys = func(servers []string) { standbys = servers }
		service, err := a.Dial(conf)
		if err != nil {
			return err
		}
		who, err := service.Session(ctx)
		if err != nil {
			return err
		}
		login := connect.Login{Server: server, Token: token}
		if err := a.Finder().SaveLogin(login); err != nil {
			return err
		}
		a.Finder().SaveStandbys(login, standbys)
		return a.One(who, func() error { return a.Printf("%s\n", cli.Printable(nameOf(who, server))) })
	})
}

// askToken reads the login token from --token-file, a terminal prompt or stdin.
func askToken(a *cli.App) (string, error) {
	if a.Global.TokenFile != "" {
		return a.Finder().Token("")
	}
	if f, ok := terminal.Is(a.Stdin); ok {
		fmt.Fprint(a.Stderr, "Token: ")
		text, err := terminal.Secret(f)
		fmt.Fprintln(a.Stderr)
		if err != nil {
			return "", fmt.Errorf("read the token: %w", err)
		}
		return connect.CheckToken("the text you entered", text)
	}
	in, err := textfile.NewReader(io.LimitReader(a.Stdin, 1<<16), textfile.Options{})
	if err != nil {
		return "", err
	}
	line, err := bufio.NewReader(in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("read the token: %w", err)
	}
	return connect.CheckToken("standard input", line)
}

func logoutCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "logout", Short: "Remove the saved login", Args: cli.Argument(0, 0, "")}
	return a.Command(c, func(context.Context, []string) error {
		if file := a.Finder().LoginFile(); file != "" {
			if login, err := a.Finder().Login(); err == nil {
				a.Finder().SaveStandbys(login, nil)
			}
			if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("remove the saved login: %w", err)
			}
		}
		return nil
	})
}

func whoamiCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "whoami", Short: "Show the current user and server", Args: cli.Argument(0, 0, "")}
	return a.Command(c, func(ctx context.Context, _ []string) error {
		server, err := a.Finder().Address()
		if err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		who, err := service.Session(ctx)
		if err != nil {
			return err
		}
		return a.One(who, func() error { return a.Printf("%s\n", cli.Printable(nameOf(who, server))) })
	})
}

func nameOf(who core.SessionInfo, server string) string {
	if who.Role != core.RolePerson {
		return fmt.Sprintf("%s token %s at %s", who.Role, who.Name, server)
	}
	return strings.TrimSpace(fmt.Sprintf("%s, %s of tenant %s at %s", who.Name, who.Level, who.Tenant, server))
}
