package fabric_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/connect"
)

// Another server has taken the control plane's old address, and also answers discovery. It gets no request.
func TestDiscoveredServersMustProveTheCluster(t *testing.T) {
	control, _ := startControl(t, fabric.ControlConfig{TLS: true, NoDiscovery: true})
	token, err := connect.ReadToken(filepath.Join(control.DataDir(), fabric.AdminTokenFile))
	if err != nil {
		t.Fatal(err)
	}
	refuse := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("another server received %s", r.URL) })
	other, plain := httptest.NewTLSServer(refuse), httptest.NewServer(refuse)
	defer other.Close()
	defer plain.Close()
	var saved []string
	conf := entropy.ClientConfig{Server: other.URL, Token: token, OnStandbys: func(servers []string) { saved = servers },
		Discover: func(context.Context) []string { return []string{plain.URL, other.URL, control.URL()} }}
	status := func() error {
		client, err := entropy.NewClient(conf)
		if err != nil {
			t.Fatal(err)
		}
		defer client.CloseIdle()
		_, err = client.Status(t.Context())
		return err
	}
	if err := status(); err != nil || !slices.Equal(saved, []string{control.URL()}) {
		t.Errorf("the client saved %q: %v", saved, err)
	}
	ticket, _ := auth.ParseTicket(token)
	conf.Token, conf.Discover = ticket.Secret, func(context.Context) []string {
		t.Error("a client that cannot verify the cluster has searched for it")
		return nil
	}
	if status() == nil {
		t.Error("the other server was accepted")
	}
}
