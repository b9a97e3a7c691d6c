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
	"github.com/entropy-fabric/entropy/cluster/discovery"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// PairingCode is what a worker without a token shows to the person who lets it in.
type PairingCode struct {
	Code   string // for entropy worker pair, at the control plane
	Server string
	Host   string // of the control plane, by its own word; "" when its address was given
	// ClusterID and CAPin are of the control plane that answers there. Nothing is
	// proved before the code is confirmed.
	ClusterID, CAPin string
}

// The times of a pairing, at the worker.
const (
	pairingListens = 2 * time.Second // for a second cluster
	pairingLooks   = time.Second     // whether the code was confirmed
	pairingAgain   = 5 * time.Second // before another is begun
)

// PairConfig says which worker asks to be let in.
type PairConfig struct {
	Dir    string // the worker's data directory
	Name   entropy.WorkerID
	Key    string // the worker's own; only its hash is sent
	Server string // "" means the one control plane that answers on the local networks
	// Proxy chooses the proxy for requests to the control plane; see [entropy.ClientConfig].
	Proxy func(*http.Request) (*url.URL, error)
	// ShowCode is told of each code that a person has to carry to the control plane;
	// nil means that it is logged.
	ShowCode func(PairingCode)
	Logger   *slog.Logger
}

// Pair lets a worker without a token into a cluster: it shows a code, and waits
// until a person has carried it to the control plane. Afterwards the worker
// remembers that control plane as if a token had named it. Nothing secret is sent.
// It returns where the control plane is. A worker that is a member already is left
// as it is.
func Pair(ctx context.Context, cfg PairConfig) (server string, err error) {
	if _, err := identity.LoadMembership(cfg.Dir); !errors.Is(err, fs.ErrNotExist) {
		return cfg.Server, nil // what is wrong with a membership is said by who needs it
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
	if err := p.meet(ctx); err != nil {
		return err
	}
	if want != [32]byte{} && identity.PinBytes(p.pin) != want {
		return p.stranger("uses a different CA from the one it announces")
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
		if retry.Sleep(ctx, pairingAgain) != nil {
			return context.Cause(ctx)
		}
	}
}

// pairer is a worker that asks to be let in.
type pairer struct {
	cfg          *PairConfig
	client       *entropy.Client
	host         string
	cluster, pin string // of the control plane that answers
}

// survey looks for the one control plane that takes workers without a token.
func (p *pairer) survey(ctx context.Context) (discovery.Found, error) {
	p.cfg.Logger.Info("looking for a control plane that takes workers without a token")
	all, err := discovery.Survey(ctx, discovery.AskConfig{Node: string(p.cfg.Name)}, pairingListens)
	if err != nil {
		return discovery.Found{}, err
	}
	return only(all)
}

// only returns the one control plane that was heard. Of several it takes none: which
// of them is meant, a person has to say.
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

// meet learns by which authority the control plane proves itself. Whether that is
// the right one, the code will tell.
func (p *pairer) meet(ctx context.Context) error {
	server := p.cfg.Server
	if !strings.Contains(server, "://") {
		server = "https://" + server
	}
	if c, err := entropy.NewClient(entropy.ClientConfig{Server: server}); err == nil {
		server = c.Server() // with the interface of a link-local address escaped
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
	if !ca.IsCA || entropy.ValidateID("cluster", p.cluster) != nil {
		return p.stranger("is not an Entropy control plane")
	}
	return nil
}

func (p *pairer) stranger(why string) error {
	return entropy.Errorf(entropy.CodeForbidden, "the server at %s %s; no secret was sent", p.cfg.Server, why).
		WithHint("check the address; if it is correct, the connection may be intercepted: use a join token")
}

// attempt shows one code and waits until it is confirmed. Done is false when the
// pairing is over before that: the control plane was started anew, or it took too long.
func (p *pairer) attempt(ctx context.Context) (done bool, err error) {
	host, _ := os.Hostname() // for people only
	facts := identity.Pairing{ClusterID: p.cluster, CAPin: p.pin, Worker: p.cfg.Name, KeyHash: identity.Hash(p.cfg.Key), WorkerNonce: identity.NewNonce()}
	offer, err := p.client.StartPairing(ctx,
		entropy.PairRequest{Worker: p.cfg.Name, Hostname: host, KeyHash: facts.KeyHash, Commitment: identity.Commit(facts.WorkerNonce)})
	if err == nil && !identity.IsDigest(offer.Nonce) {
		return false, p.stranger("sent an invalid pairing response")
	}
	facts.ControlNonce = offer.Nonce
	if err == nil {
		err = p.client.RevealPairing(ctx, offer.ID, facts.WorkerNonce) // not before it has bound itself
	}
	if err != nil {
		return false, p.unlessPassing(ctx, err)
	}
	code, secret := facts.NewCode()
	p.show(PairingCode{Code: code, Server: p.cfg.Server, Host: p.host, ClusterID: p.cluster, CAPin: p.pin})
	for {
		state, err := p.client.PairingState(ctx, offer.ID)
		switch {
		case entropy.ErrorCode(err) == entropy.CodeNotFound:
			return false, nil
		case err != nil && p.unlessPassing(ctx, err) != nil:
			return false, err
		case err == nil && state.Confirmed && facts.Proves(secret, state.Proof):
			return true, nil
		case err == nil && state.Confirmed:
			return false, p.stranger("was not given the code that this worker shows")
		}
		if retry.Sleep(ctx, pairingLooks) != nil {
			return false, context.Cause(ctx)
		}
	}
}

// unlessPassing returns nil for an error after which it is worth to try again.
func (p *pairer) unlessPassing(ctx context.Context, err error) error {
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
