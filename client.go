package entropy

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// ClientConfig says where the control plane is and who asks.
type ClientConfig struct {
	// Server is the control plane's URL, as in "https://lab1:7600". Without a
	// scheme it is http on loopback and https elsewhere. Required. The URLs of its
	// standbys may follow, with commas between: the client uses the one that answers
	// with the highest epoch, and looks again when that one fails. For a synchronous pair
	// one URL is enough: the client learns the other from the first answer.
	Server string
	// ServerOnly restricts the client to the URLs in Server.
	ServerOnly bool
	// Standbys, when set, returns further URLs, such as those that OnStandbys has saved. It is
	// called whenever the client looks for its control plane. URLs that cannot be verified
	// as well as Server are ignored.
	Standbys func() []string
	// OnStandbys, when set, is called with the URLs that the client has learned: after the
	// first answer, and whenever they may have changed. Neither function may call the client.
	OnStandbys func(servers []string)
	// Token is the credential sent with every call: an admin token, or the join
	// token of a worker that registers. It may be empty when WorkerKey is set. One
	// that is a [Ticket] also says who may receive it: its CAPin and ClusterID count
	// where RootCAs, CAPin and ClusterID are not set, and it is not sent over plain
	// HTTP to another host. Only its credential is ever sent.
	Token string
	// WorkerKey is the worker's own credential. When set, calls of WorkerService
	// present it, and Register presents it beside Token.
	WorkerKey string
	// SigningKey, when set beside WorkerKey, signs the calls of WorkerService. From the
	// first registration on the control plane refuses the WorkerKey without it.
	SigningKey ed25519.PrivateKey
	// RootCAs are the authorities that may vouch for the server; nil means the system's.
	RootCAs *x509.CertPool
	// CAPin, when set, is the SHA-256 of the public key (SubjectPublicKeyInfo) of
	// the only authority that may vouch for the server, in hex, with an optional
	// "sha256:" before it. It replaces RootCAs.
	CAPin string
	// ClusterID, when set beside CAPin, is the cluster whose control plane the
	// server must prove to be, by the URI in its certificate (see
	// [ControlPlaneURI]). It replaces the check of the host's name: a control plane
	// may move, and be reached under any address.
	ClusterID string
	// ProxyCAs, when set beside CAPin, are the authorities that may vouch for a proxy that
	// ends TLS. They apply to a server that shows no pinned key, whose certificate must then
	// name a host of Server. An authority of the cluster itself never applies this way.
	ProxyCAs *x509.CertPool
	// Certificate, when set, returns the certificate by which the client proves itself
	// to a control plane that wants one; see [tls.Config.GetClientCertificate].
	Certificate func(*tls.CertificateRequestInfo) (*tls.Certificate, error)
	// Proxy, when set, chooses the proxy for each request, as [http.Transport.Proxy] does.
	// Nil means none, whatever the environment says: a credential goes to Server and
	// nowhere else. The proxy's own URL must not be https.
	Proxy func(*http.Request) (*url.URL, error)
	// HTTPClient, when set, carries the requests as it is; RootCAs, CAPin and Proxy are
	// then its owner's business. It must not have a Timeout shorter than MaxWait.
	HTTPClient *http.Client
	// RequestTimeout bounds a call that neither waits nor moves files; 0 means 30 s.
	RequestTimeout time.Duration
	// StallTimeout ends an upload or download that makes no progress; 0 means 2 min.
	StallTimeout time.Duration
	// Spawner is the attempt that this program runs in, if any. The jobs that it submits become
	// that job's children; see [WithSpawner], which takes precedence.
	Spawner Spawner
	// Epoch is the highest epoch of the control plane that was ever seen: answers
	// of a lower one are refused, since another has taken over. 0 means none.
	Epoch uint64
	// OnEpoch is called with each higher epoch, before the call that met it
	// returns, so that it can be kept. Nil means that nobody keeps it.
	OnEpoch func(epoch uint64)
}

func (c ClientConfig) withDefaults() ClientConfig {
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 30*time.Second)
	c.StallTimeout = cmp.Or(c.StallTimeout, 2*time.Minute)
	c.Token, c.WorkerKey = strings.TrimSpace(c.Token), strings.TrimSpace(c.WorkerKey)
	return c
}

func (c ClientConfig) validate() error {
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
	return Errorf(CodeInvalid, "client: %v", errors.Join(errs...)).WithHint("check ENTROPY_TOKEN, ENTROPY_TOKEN_FILE and --token-file")
}

// Client is the fabric over HTTP: a [Service] and a [WorkerService]. It is safe
// for concurrent use and keeps its connections warm. Batches longer than
// MaxBatch are split. Every error is an [Error] or wraps one: [CodeUnavailable]
// when nothing reached the control plane, [CodeUnknown] when a call that changes
// something may have been carried out.
type Client struct {
	conf ClientConfig
	at   atomic.Pointer[place] // where the control plane is
	pin  *caPin                // nil: RootCAs may vouch for it
	http *http.Client
	sign *signer // nil: there is no key to sign with

	servers   []*url.URL // of ClientConfig.Server
	announced announcement
	located   atomic.Bool // the client has chosen a server, and no call has failed since
	reach     reachCheck

	seeing sync.Mutex
	seen   Position // the newest, of the highest epoch
}

var (
	_ Service       = (*Client)(nil)
	_ WorkerService = (*Client)(nil)
)

// NewClient returns a client of the control plane at conf.Server. It opens no
// connection.
func NewClient(conf ClientConfig) (*Client, error) {
	conf, err := conf.withDefaults().unpacked()
	if err != nil {
		return nil, err
	}
	if err := conf.validate(); err != nil {
		return nil, err
	}
	servers, err := conf.baseURLs()
	if err != nil {
		return nil, err
	}
	var pin *caPin // the business of an HTTPClient's owner
	hc := conf.HTTPClient
	if hc == nil {
		if pin, err = newPin(conf, servers); err != nil {
			return nil, err
		}
		hc = newHTTPClient(conf, pin)
	}
	own := *hc
	own.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c := &Client{conf: conf, pin: pin, http: &own, sign: newSigner(conf), servers: servers}
	c.at.Store(newPlace(servers[0]))
	c.seen.Epoch = conf.Epoch
	return c, nil
}

// Server returns the URL of the control plane.
func (c *Client) Server() string { return c.base().String() }

// SetServer points the client at another address of its control plane, as it may
// have moved. What must be proved stays as it was: the pin and the cluster's ID
// are those of [ClientConfig]. Calls under way go on where they are, but for a worker's and those
// that let the server wait: from an address that is gone they would hear nothing
// until their time is up. They end as if the connection had broken.
func (c *Client) SetServer(server string) error {
	base, err := c.conf.baseURL(server)
	if err != nil {
		return err
	}
	c.at.Swap(newPlace(base)).leave(errMoved)
	return nil
}

// place is where the control plane is reached, until it is left.
type place struct {
	base  *url.URL
	stay  context.Context // ends when the place is left
	leave context.CancelCauseFunc
}

func newPlace(base *url.URL) *place {
	stay, leave := context.WithCancelCause(context.Background())
	return &place{base, stay, leave}
}

// errMoved ends the calls that wait at an address that was left.
var errMoved = errors.New("the control plane has moved")

// baseURL reads the address of a control plane that may be sent secrets.
func (c *ClientConfig) baseURL(server string) (*url.URL, error) {
	base, err := parseServer(server)
	if err != nil {
		return nil, err
	}
	if base.Scheme == "http" && c.CAPin != "" && !loopback(base.Hostname()) {
		return nil, Errorf(CodeInvalid, "refusing to send a secret to %s over plain HTTP: the control plane must be verified with TLS", base).
			WithHint("use https:// in ENTROPY_SERVER or --server; only tokens from a control plane started with --insecure work over plain HTTP")
	}
	return base, nil
}

func (c *Client) base() *url.URL { return c.at.Load().base }

// CloseIdle closes the connections that no call is using.
func (c *Client) CloseIdle() { c.http.CloseIdleConnections() }

// Spawn submits a job under an ID made here and returns a handle on it; see [Spawn].
func (c *Client) Spawn(ctx context.Context, spec JobSpec) (*Handle, error) {
	return Spawn(ctx, c, spec)
}

// Workers implements [Service].
func (c *Client) Workers(ctx context.Context) ([]WorkerInfo, error) {
	reply, err := fetch[WorkerList](ctx, c, call{method: "GET", path: "/v1/workers"})
	return reply.Workers, err
}

// SetWorker implements [Service].
func (c *Client) SetWorker(ctx context.Context, id WorkerID, mode WorkerMode, op Operation) (WorkerInfo, error) {
	var info WorkerInfo
	path := "/v1/workers/" + url.PathEscape(string(id)) + "/" + url.PathEscape(string(mode))
	err := c.call(ctx, call{method: "POST", path: path, body: WorkerRequest(op), out: &info, mutates: true, repeatable: op.ID != ""})
	return info, err
}

// Status implements [Service].
func (c *Client) Status(ctx context.Context) (Status, error) {
	return fetch[Status](ctx, c, call{method: "GET", path: "/v1/status"})
}

// splitBodies cuts encoded items into runs of at most MaxBatch items and about
// half of MaxRequest bytes. A single larger item goes alone.
func splitBodies(items []json.RawMessage) [][]json.RawMessage {
	var parts [][]json.RawMessage
	start, size := 0, 0
	for i, b := range items {
		if i > start && (i-start == MaxBatch || size+len(b) > MaxRequest/2) {
			parts = append(parts, items[start:i])
			start, size = i, 0
		}
		size += len(b) + 1
	}
	if start < len(items) {
		parts = append(parts, items[start:])
	}
	return parts
}

func jobPath(id JobID, rest string) string { return "/v1/jobs/" + url.PathEscape(string(id)) + rest }

// escapeName escapes a slash-separated name for a path, keeping its slashes.
func escapeName(name string) string {
	parts := strings.Split(name, "/")
	for i, p := range parts {
		parts[i] = url.PathEscape(p)
	}
	return strings.Join(parts, "/")
}

func setText(q url.Values, key, v string) {
	if v != "" {
		q.Set(key, v)
	}
}

func setInt(q url.Values, key string, v int64) {
	if v != 0 {
		q.Set(key, strconv.FormatInt(v, 10))
	}
}

func setWait(q url.Values, d time.Duration) {
	if d > 0 {
		q.Set("wait", d.String())
	}
}

// Attention implements [AttentionService]. Control planes of earlier releases answer CodeNotFound.
func (c *Client) Attention(ctx context.Context) (Attention, error) {
	return fetch[Attention](ctx, c, call{method: "GET", path: "/v1/attention"})
}

// Dismiss hides a concern from everybody until it happens again.
func (c *Client) Dismiss(ctx context.Context, d Dismissal) error {
	return c.call(ctx, call{method: "POST", path: "/v1/attention/dismiss", body: d, mutates: true, repeatable: true})
}
