package entropy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/transport"
)

// ClientConfig holds the address, credentials and options of a [Client].
type ClientConfig struct {
	// Server is the control plane's URL, such as "https://lab1:7600". It is required. The default scheme is http on
	// loopback and https elsewhere. Standby URLs may follow, separated by commas: the client uses the server that reports
	// the highest epoch (see Epoch), and chooses again if that one fails. If the control plane has a synchronous standby,
	// one URL is enough, because the first response names both servers.
	Server string
	// ServerOnly restricts the client to the URLs in Server.
	ServerOnly bool
	// Standbys, if set, returns additional URLs, such as those that OnStandbys saved. It is called whenever the client
	// chooses a server. URLs that cannot be authenticated as strongly as Server are ignored.
	Standbys func() []string
	// OnStandbys, when set, is called with the server URLs that the control plane has announced: after the first answer,
	// and whenever they may have changed. Neither Standbys nor OnStandbys may call the client.
	OnStandbys func(servers []string)
	// Discover, if set, is called when no known server answers, and returns URLs to which the control plane may have
	// moved. They need not be trustworthy: Discover is used only if a CA pin and a cluster ID authenticate the server.
	Discover func(ctx context.Context) []string
	// Token is the credential sent with every call. It may be an [auth.Ticket], which bundles the secret with a CA pin and a
	// cluster ID. Those two then authenticate the server, unless RootCAs, CAPin and ClusterID override them. Only the
	// ticket's secret is sent. If the ticket has a pin, the secret is never sent to another host over plain HTTP.
	Token string
	// RootCAs holds the CAs that verify the server's certificate; nil means the system's.
	RootCAs *x509.CertPool
	// CAPin, if set, replaces RootCAs with a single trusted CA. It is the hex SHA-256 of that CA's public key
	// (SubjectPublicKeyInfo), with an optional "sha256:" prefix.
	CAPin string
	// ClusterID, if set together with CAPin, requires the server's certificate to contain this cluster's
	// [auth.ControlPlaneURI]. This replaces host name verification, so the control plane can move to any address.
	ClusterID string
	// ProxyCAs, if set together with CAPin, holds the CAs trusted for a TLS-terminating proxy. They apply if the server
	// presents no pinned key, and its certificate must then name a host in Server. The cluster's own CAs are never
	// trusted in this way.
	ProxyCAs *x509.CertPool
	// Certificate, if set, returns the client certificate for a control plane that requires one; see
	// [tls.Config.GetClientCertificate].
	Certificate func(*tls.CertificateRequestInfo) (*tls.Certificate, error)
	// Proxy, if set, chooses the proxy for each request, like [http.Transport.Proxy]. Nil means no proxy, regardless of
	// environment variables, so that credentials go only to Server. The proxy's own URL must not be https.
	Proxy func(*http.Request) (*url.URL, error)
	// HTTPClient, if set, sends the requests. The caller must then configure its TLS verification and proxy, because
	// RootCAs, CAPin and Proxy are not applied to it. It must not have a Timeout shorter than MaxWait.
	HTTPClient *http.Client
	// RequestTimeout bounds calls other than long polls and file transfers; 0 means 30 s.
	RequestTimeout time.Duration
	// StallTimeout ends an upload or download that makes no progress; 0 means 2 min.
	StallTimeout time.Duration
	// Spawner identifies the job attempt in which this program runs, if any. Jobs submitted through the client become
	// children of that job. A value set with [jobs.WithSpawner] takes precedence.
	Spawner jobs.Spawner
	// Epoch is the highest control plane epoch that the caller has seen, or 0. The epoch rises whenever a control plane
	// starts or takes over. Responses with a lower epoch are rejected, because their sender has been superseded.
	Epoch uint64
	// OnEpoch, if set, is called with each higher epoch so that the caller can persist it. It runs before the call that
	// observed the epoch returns.
	OnEpoch func(epoch uint64)
}

// Client implements [Service] over HTTP. It is safe for concurrent use, reuses connections, and
// splits batches larger than MaxBatch. Every error is or wraps an [Error]. [CodeUnavailable] means that the request
// did not reach the control plane; [CodeUnknown] means that a mutating call may have taken effect.
//
// Start with [Client.Spawn], which submits a job and returns its [Handle]. [Service] documents the main methods.
type Client struct {
	transport transport.Client
	spawner   jobs.Spawner
}

var _ Service = (*Client)(nil)

// NewClient returns a client of the control plane at conf.Server. It opens no
// connection.
func NewClient(conf ClientConfig) (*Client, error) {
	c := &Client{spawner: conf.Spawner}
	if err := c.transport.Init(transport.Config{Options: transport.Options(conf)}); err != nil {
		return nil, err
	}
	return c, nil
}

// WithToken returns a client like c that sends another token. The two share their connections, and thus any client
// certificate. The server is verified as for c, even if the token is a [auth.Ticket] with another pin.
func (c *Client) WithToken(token string) (*Client, error) {
	other := &Client{spawner: c.spawner}
	if err := other.transport.InitFrom(&c.transport, token); err != nil {
		return nil, err
	}
	return other, nil
}

// Server returns the URL of the control plane.
func (c *Client) Server() string { return c.transport.Server() }

// Servers returns all URLs at which the client looks for its control plane: the one in use, those of [ClientConfig],
// and those that the control plane has announced in [service.HeaderPlanes].
func (c *Client) Servers() (servers []string) { return c.transport.Servers() }

// SetServer switches the client to a new address of the same control plane. The pin and cluster ID from [ClientConfig]
// still apply. In-flight long polls fail as if the connection had broken, because they would
// otherwise hang at a dead address until they time out. Other in-flight calls continue.
func (c *Client) SetServer(server string) error { return c.transport.SetServer(server) }

// CloseIdle closes the connections that no call is using.
func (c *Client) CloseIdle() { c.transport.CloseIdle() }

// Saw sets the latest known journal position, which the client sends with each call. A control plane whose journal lacks that
// position has outdated data, so it rejects the call. If the caller is an administrator, the control plane also stops.
func (c *Client) Saw(pos Position) { c.transport.Saw(pos) }

// Proxy returns a reverse proxy to the control plane, for a local browser that does not trust the cluster's CA. The
// proxy verifies the server as the client does and follows a failover. It does not add the client's credential.
func (c *Client) Proxy() http.Handler { return c.transport.Proxy() }

// ErrProxyLimit is wrapped by the [CodeTooLarge] error of a request that a proxy rejected
// because of its size. The control plane has not seen the request.
var ErrProxyLimit = transport.ErrProxyLimit

type call = transport.Request

func (c *Client) call(ctx context.Context, q call) error {
	if jobs.OriginalFrom(ctx) {
		query := url.Values{"original": {"true"}}
		maps.Copy(query, q.Query)
		q.Query = query
	}
	return c.transport.Call(ctx, q)
}

// fetch makes a call and returns the decoded response.
func fetch[T any](ctx context.Context, c *Client, q call) (answer T, err error) {
	q.Out = &answer
	err = c.call(ctx, q)
	return answer, err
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

// setTimes adds the non-zero bounds of a time range to a query.
func setTimes(q url.Values, from, to time.Time) {
	for key, t := range map[string]time.Time{"from": from, "to": to} {
		if !t.IsZero() {
			q.Set(key, t.UTC().Format(time.RFC3339Nano))
		}
	}
}
