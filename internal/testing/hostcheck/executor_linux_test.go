package hostcheck

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"

	"github.com/entropy-fabric/entropy/cluster/executor"
)

// envExecutor makes the test binary an executor of the command "greet". Its value is the URLs of the bus.
const envExecutor = "HOSTCHECK_EXECUTOR"

func runExecutor(urls string) {
	token, _ := os.ReadFile("executor.token")
	authority, _ := os.ReadFile("ca.pem")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	e := executor.New(executor.Config{Name: "greeter", URL: urls, User: "greeter", Password: strings.TrimSpace(string(token)), TLS: &tls.Config{RootCAs: roots}})
	e.Handle("greet", func(context.Context, *executor.Task) (any, error) { return "hello", nil })
	fmt.Fprintln(os.Stderr, e.Run(context.Background()))
	os.Exit(1)
}

// executor starts an executor that is configured with the bus URLs of both control planes.
func (p *pairLab) executor() {
	p.Install("hostcheck", os.Args[0])
	p.until("cp a/ca.pem . && (umask 077; entropy token create --role executor --name greeter --command greet >executor.token)")
	p.commands["wx"] = fmt.Sprintf("env %s=tls://%s:4222,tls://%s:4222 hostcheck", envExecutor, addresses["a"], addresses["b"])
	p.up("wx")
}

// greets checks that the executor carries out an action.
func (p *pairLab) greets() {
	p.Helper()
	p.until("timeout 60 entropy actions request greet --entity person:ann --wait")
}
