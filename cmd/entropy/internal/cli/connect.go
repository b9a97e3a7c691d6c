package cli

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/connect"
)

// Finder returns a finder for the control plane's address and credentials. The global flags take precedence.
func (a *App) Finder() *connect.Finder {
	return &connect.Finder{Env: a.Env, Server: a.Global.Server, TokenFile: a.Global.TokenFile, CAFile: a.Global.CAFile, Note: a.Notef}
}

// DataDir returns the default data directory.
func (a *App) DataDir() string { return a.Finder().DataDir() }

func (a *App) clientConfig() (entropy.ClientConfig, error) {
	if a.Resume != nil {
		if err := a.Resume(); err != nil {
			return entropy.ClientConfig{}, err
		}
	}
	return a.Finder().Client()
}

// Connect returns a client of the control plane.
func (a *App) Connect() (Client, error) {
	conf, err := a.clientConfig()
	if err != nil {
		return nil, err
	}
	return a.Dial(conf)
}

// ConnectHTTP is like Connect, for commands that use the connection itself and so cannot run
// against a fake.
func (a *App) ConnectHTTP() (*entropy.Client, error) {
	conf, err := a.clientConfig()
	if err != nil {
		return nil, err
	}
	return entropy.NewClient(conf)
}
