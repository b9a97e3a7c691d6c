package cli

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/connect"
)

// Finder finds the control plane and the credential: flags come first.
func (a *App) Finder() *connect.Finder {
	return &connect.Finder{Env: a.Env, Server: a.Global.Server, TokenFile: a.Global.TokenFile, CAFile: a.Global.CAFile, Note: a.Notef}
}

// DataDir returns the data directory that is used when none is named.
func (a *App) DataDir() string { return a.Finder().DataDir() }

// Connect returns a client of the control plane.
func (a *App) Connect() (entropy.Service, error) {
	conf, err := a.Finder().Client()
	if err != nil {
		return nil, err
	}
	return a.Dial(conf)
}

// AnalyticsService connects to who answers questions about the ledger.
func (a *App) AnalyticsService() (entropy.AnalyticsService, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	if l, ok := service.(entropy.AnalyticsService); ok {
		return l, nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "this control plane has no ledger")
}
