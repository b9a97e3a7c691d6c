package enroll

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/discovery"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// PairingCode is displayed by a worker without a token, for a user to confirm at the control plane.
type PairingCode struct {
	Code   string // the code to pass to "entropy worker pair" on the control plane
	Server string
	Host   string // the host name that the control plane claims; "" if its address was configured
	// ClusterID and CAPin identify the control plane at Server. They are unverified until the code is confirmed.
	ClusterID, CAPin string
}

// The worker's timing during pairing.
const (
	surveyWait          = 2 * time.Second // how long to wait for replies from further clusters
	pairingPollInterval = time.Second     // interval between checks for confirmation
	pairingRetryDelay   = 5 * time.Second // delay before a new attempt
)

// PairConfig configures [Pair].
type PairConfig struct {
	Dir    string // the worker's data directory
	Name   entropy.WorkerID
	Key    string // the worker's secret key; only its hash is sent
	Server string // "" means the one control plane that answers on the local networks
	// Proxy chooses the proxy for requests to the control plane; see [entropy.ClientConfig].
	Proxy func(*http.Request) (*url.URL, error)
	// ShowCode displays a code that the user must enter at the control plane. If it is nil, the code is logged.
	ShowCode func(PairingCode)
	Logger   *slog.Logger
}

// Pair enrolls a worker that has no token, and returns the control plane's address. It displays a code and waits for
// a user to enter it at the control plane. The worker then trusts that control plane as if it had joined with a
// token. No secret is sent. Pair does nothing if the worker is already a member.
func Pair(ctx context.Context, cfg PairConfig) (server string, err error) {
	if _, err := identity.LoadMembership(cfg.Dir); !errors.Is(err, fs.ErrNotExist) {
		return cfg.Server, nil // NewMember reports an invalid membership file
	}
	err = (&pairer{cfg: &cfg}).pair(ctx)
	return cfg.Server, err
}

func (p *pairer) pair(ctx context.Context) (err error) {
	cfg := p.cfg
	var want [32]byte
	if cfg.Server == "" {
		found, err := p.survey(ctx)
		if err != nil {
			return err
		}
		cfg.Server, p.host, want = found.URL, found.Node, found.Pin
	}
	if err := p.fetchIdentity(ctx); err != nil {
		return err
	}
	if want != [32]byte{} && identity.PinBytes(p.pin) != want {
		return p.untrustedError("uses a different CA from the one it announces")
	}
	p.client, err = entropy.NewClient(entropy.ClientConfig{Server: cfg.Server, CAPin: p.pin, ClusterID: p.cluster, Proxy: cfg.Proxy})
	if err != nil {
		return err
	}
	defer p.client.CloseIdle()
	for {
		done, err := p.attempt(ctx)
		if err != nil {
			return err
		}
		if done {
			cfg.Logger.Info("paired with a control plane", "server", cfg.Server, "cluster", p.cluster, "ca_pin", p.pin)
			return identity.SaveMembership(cfg.Dir, identity.Membership{ClusterID: p.cluster, CAPin: p.pin}, identity.Keyring{})
		}
		if retry.Sleep(ctx, pairingRetryDelay) != nil {
			return context.Cause(ctx)
		}
	}
}

// pairer is the worker's side of a pairing.
type pairer struct {
	cfg          *PairConfig
	client       *entropy.Client
	host         string
	cluster, pin string // as claimed by the control plane
}

// survey looks for the one control plane that takes workers without a token.
func (p *pairer) survey(ctx context.Context) (discovery.Found, error) {
	p.cfg.Logger.Info("looking for a control plane that takes workers without a token")
	all, err := discovery.Survey(ctx, discovery.AskConfig{Node: string(p.cfg.Name)}, surveyWait)
	if err != nil {
		return discovery.Found{}, err
	}
	return only(all)
}

// only returns the single control plane that was found. It fails if there are several, because the user must choose.
func only(all []discovery.Found) (discovery.Found, error) {
	if len(all) == 1 {
		return all[0], nil
	}
	heard := make([]string, len(all))
	for i, f := range all {
		heard[i] = fmt.Sprintf("%s (host %q, authority %s)", f.URL, f.Node, hex.EncodeToString(f.Pin[:6]))
	}
	return discovery.Found{}, entropy.Errorf(entropy.CodeConflict, "found %d clusters on this machine's networks: %s", len(all), strings.Join(heard, ", ")).
		WithHint("choose one with --join HOST; entropy ca show on a control plane's host prints its authority")
}

// fetchIdentity reads the cluster ID and CA pin from the control plane's certificates. The pairing code verifies them later.
func (p *pairer) fetchIdentity(ctx context.Context) error {
	server := p.cfg.Server
	if !strings.Contains(server, "://") {
		server = "https://" + server
	}
	if c, err := entropy.NewClient(entropy.ClientConfig{Server: server}); err == nil {
		server = c.Server() // escapes the zone of a link-local address
	}
	u, err := url.Parse(server)
	if err != nil || u.Scheme != "https" || u.Host == "" {
		return entropy.Errorf(entropy.CodeInvalid, "cannot pair with %q: pairing requires TLS", p.cfg.Server).
			WithHint("start the control plane without --insecure (on loopback, with --tls), and give its address as https://HOST:PORT")
	}
	p.cfg.Server = server
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	chain, err := serverChain(ctx, server, p.cfg.Proxy)
	if err != nil {
		return entropy.Errorf(entropy.CodeUnavailable, "cannot reach a control plane over TLS at %s: %v", server, err).
			WithHint("check the address and that the control plane is running")
	}
	ca := chain[len(chain)-1]
	p.cluster, p.pin = ca.Subject.SerialNumber, identity.PinOf(ca)
	if !ca.IsCA || core.ValidateID("cluster", p.cluster) != nil {
		return p.untrustedError("is not an Entropy control plane")
	}
	return nil
}

func (p *pairer) untrustedError(why string) error {
	return entropy.Errorf(entropy.CodeForbidden, "the server at %s %s; no secret was sent", p.cfg.Server, why).
		WithHint("check the address; if it is correct, the connection may be intercepted: use a join token")
}

// attempt displays one code and waits for its confirmation. done is false if the pairing ends first, because it timed
// out or the control plane restarted.
func (p *pairer) attempt(ctx context.Context) (done bool, err error) {
	host, _ := os.Hostname() // for display only
	facts := identity.Pairing{ClusterID: p.cluster, CAPin: p.pin, Worker: p.cfg.Name, KeyHash: identity.Hash(p.cfg.Key), WorkerNonce: identity.NewNonce()}
	offer, err := p.client.StartPairing(ctx,
		auth.PairRequest{Worker: p.cfg.Name, Hostname: host, KeyHash: facts.KeyHash, Commitment: identity.Commit(facts.WorkerNonce)})
	if err == nil && !identity.IsDigest(offer.Nonce) {
		return false, p.untrustedError("sent an invalid pairing response")
	}
	facts.ControlNonce = offer.Nonce
	if err == nil {
		err = p.client.RevealPairing(ctx, offer.ID, facts.WorkerNonce) // only after the control plane has sent its own nonce
	}
	if err != nil {
		return false, p.ignoreTransient(ctx, err)
	}
	code, secret := facts.NewCode()
	p.show(PairingCode{Code: code, Server: p.cfg.Server, Host: p.host, ClusterID: p.cluster, CAPin: p.pin})
	for {
		state, err := p.client.PairingState(ctx, offer.ID)
		switch {
		case entropy.ErrorCode(err) == entropy.CodeNotFound:
			return false, nil
		case err != nil && p.ignoreTransient(ctx, err) != nil:
			return false, err
		case err == nil && state.Confirmed && facts.Proves(secret, state.Proof):
			return true, nil
		case err == nil && state.Confirmed:
			return false, p.untrustedError("was not given the code that this worker shows")
		}
		if retry.Sleep(ctx, pairingPollInterval) != nil {
			return false, context.Cause(ctx)
		}
	}
}

// ignoreTransient logs a transient error and returns nil. It returns other errors unchanged.
func (p *pairer) ignoreTransient(ctx context.Context, err error) error {
	if (retry.Busy(err) || retry.Unknown(err)) && ctx.Err() == nil {
		p.cfg.Logger.Warn("pairing", "error", err)
		return nil
	}
	return err
}

func (p *pairer) show(code PairingCode) {
	if p.cfg.ShowCode != nil {
		p.cfg.ShowCode(code)
		return
	}
	p.cfg.Logger.Info("to let this worker in, run at the control plane: entropy worker pair CODE",
		"code", code.Code, "server", code.Server, "cluster", code.ClusterID)
}
