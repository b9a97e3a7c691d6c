// Package transport carries the requests of users' and workers' clients, which build them and read their answers. It verifies the
// server, presents credentials, finds the active control plane and follows a failover, compresses transfers, and
// converts every failure to a [core.Error].
package transport

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Config configures a [Client].
type Config struct {
	Options
	WorkerKey  string             // a worker's own credential, which it presents instead of Token once it has joined
	SigningKey ed25519.PrivateKey // signs the calls that present WorkerKey
}

// Options has the fields of entropy.ClientConfig, which documents them and converts to this type.
type Options struct {
	Server         string
	ServerOnly     bool
	Standbys       func() []string
	OnStandbys     func(servers []string)
	Discover       func(ctx context.Context) []string
	Token          string
	RootCAs        *x509.CertPool
	CAPin          string
	ClusterID      string
	ProxyCAs       *x509.CertPool
	Certificate    func(*tls.CertificateRequestInfo) (*tls.Certificate, error)
	Proxy          func(*http.Request) (*url.URL, error)
	HTTPClient     *http.Client
	RequestTimeout time.Duration
	StallTimeout   time.Duration
	Spawner        jobs.Spawner // unused; the conversion requires it
	Epoch          uint64
	OnEpoch        func(epoch uint64)
}

func (c Config) withDefaults() Config {
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 30*time.Second)
	c.StallTimeout = cmp.Or(c.StallTimeout, 2*time.Minute)
	c.Token, c.WorkerKey = strings.TrimSpace(c.Token), strings.TrimSpace(c.WorkerKey)
	return c
}

func (c Config) validate() error {
	var errs []error
	for _, t := range []struct{ name, value string }{{"token", c.Token}, {"worker key", c.WorkerKey}} {
		if strings.ContainsFunc(t.value, func(r rune) bool { return r <= ' ' || r > '~' }) {
			errs = append(errs, fmt.Errorf("the %s contains an invalid character", t.name))
		}
	}
	if n := len(c.SigningKey); n != 0 && n != ed25519.PrivateKeySize {
		errs = append(errs, errors.New("the signing key is not an Ed25519 key"))
	}
	if c.RequestTimeout < 0 || c.StallTimeout < 0 {
		errs = append(errs, errors.New("timeouts must not be negative"))
	}
	if len(errs) == 0 {
		return nil
	}
	return core.Errorf(core.CodeInvalid, "client: %v", errors.Join(errs...)).WithHint("check ENTROPY_TOKEN, ENTROPY_TOKEN_FILE and --token-file")
}

// Client sends requests to the active control plane of a cluster. It is safe for concurrent use.
type Client struct {
	conf Config
	at   atomic.Pointer[endpoint] // the server in use
	pin  *caPin                   // nil if RootCAs verifies the server
	http *http.Client
	sign *signer // nil without a signing key

	servers   []*url.URL // parsed from Config.Server
	announced announcement
	located   atomic.Bool // the client has chosen a server, and no call has failed since
	missed    atomic.Bool // some call has found no server
	reach     reachCheck
	compress  atomic.Bool // see noteLink

	seenMu sync.Mutex
	seen   core.Position // the newest journal position that a server has reported
}

// Init makes a zero Client a client of the control plane at conf.Server. It opens no connection.
func (c *Client) Init(conf Config) error {
	conf, err := conf.withDefaults().unpacked()
	if err != nil {
		return err
	}
	if err := conf.validate(); err != nil {
		return err
	}
	servers, err := conf.baseURLs()
	if err != nil {
		return err
	}
	var pin *caPin // stays nil with a custom HTTPClient, which verifies the server itself
	hc := conf.HTTPClient
	if hc == nil {
		if pin, err = newPin(conf, servers); err != nil {
			return err
		}
		hc = newHTTPClient(conf, pin)
	}
	own := *hc
	own.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c.conf, c.pin, c.http, c.sign, c.servers = conf, pin, &own, newSigner(conf), servers
	c.at.Store(newEndpoint(servers[0]))
	c.seen.Epoch = conf.Epoch
	return nil
}

// InitFrom makes a zero Client share the connections and the pin of another client, but send its own token.
func (c *Client) InitFrom(other *Client, token string) error {
	conf := other.conf
	conf.Token, conf.HTTPClient = token, other.http
	err := c.Init(conf)
	c.pin = other.pin
	return err
}

// newHTTPClient returns a client whose connections stay open between calls: a
// worker's long polls and heartbeats share a handful of them.
func newHTTPClient(conf Config, pin *caPin) *http.Client {
	tc := &tls.Config{RootCAs: conf.RootCAs, MinVersion: tls.VersionTLS13, GetClientCertificate: conf.Certificate}
	if pin != nil {
		tc.InsecureSkipVerify = true // the pin replaces the default check
		tc.VerifyConnection = pin.verify
	}
	dialer := &net.Dialer{Timeout: 5 * time.Second, KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: 3 * time.Second, Interval: time.Second, Count: 4}} // detect a vanished server quickly
	return &http.Client{Transport: &http.Transport{
		Proxy: conf.Proxy, OnProxyConnectResponse: proxyRefusal,
		DialContext: dialer.DialContext, TLSClientConfig: tc, TLSHandshakeTimeout: 10 * time.Second,
		MaxIdleConnsPerHost: 64, MaxIdleConns: 64, IdleConnTimeout: 90 * time.Second, DisableCompression: true,
		ExpectContinueTimeout: 2 * time.Second, MaxResponseHeaderBytes: 64 << 10,
		ReadBufferSize: 32 << 10, WriteBufferSize: 32 << 10,
	}}
}

// CloseIdle closes the connections that no call is using.
func (c *Client) CloseIdle() { c.http.CloseIdleConnections() }

// Actor returns the ID of the job whose token the client uses, or "" if the token is not a job token.
func (c *Client) Actor() core.JobID {
	const suffix = 1 + 43 + 1 + 8 // length of the "_SECRET_SUM" that follows the job ID
	id, ok := strings.CutPrefix(c.conf.Token, "ent_"+string(core.RoleJob)+"_")
	if !ok || len(id) <= suffix {
		return ""
	}
	return core.JobID(id[:len(id)-suffix])
}
