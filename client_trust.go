package entropy

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// unpacked returns the configuration with what a [Ticket] says put in its place:
// the credential alone in Token, and who may receive it in CAPin and ClusterID.
func (c ClientConfig) unpacked() (ClientConfig, error) {
	if IsTicket(c.Token) {
		t, err := ParseTicket(c.Token)
		if err != nil {
			return c, err
		}
		if c.ClusterID != "" && c.ClusterID != t.ClusterID {
			return c, Errorf(CodeConflict, "the token is for cluster %s, but this worker belongs to cluster %s", t.ClusterID, c.ClusterID).
				WithHint("use a token from cluster %s, or leave that cluster permanently with entropy worker reset-identity", c.ClusterID)
		}
		c.Token = t.Secret
		if c.CAPin == "" && c.RootCAs == nil {
			c.CAPin, c.ClusterID = t.CAPin, t.ClusterID
		}
	}
	if c.CAPin == "" {
		c.ClusterID = "" // there is nothing to check it by
	}
	return c, nil
}

// strangerError is the certificate of a server that is not the one that is pinned.
type strangerError string

// Error returns what is wrong with the certificate.
func (e strangerError) Error() string { return string(e) }

// caPin is the one authority that may vouch for the server.
type caPin struct {
	sum     atomic.Pointer[[sha256.Size]byte]
	cluster string // "": the host's name counts

	proxyCAs *x509.CertPool // see ClientConfig.ProxyCAs
	servers  []*url.URL
}

// newPin returns the pin of a configuration; nil when it has none.
func newPin(conf ClientConfig, servers []*url.URL) (*caPin, error) {
	if conf.CAPin == "" {
		return nil, nil
	}
	p := &caPin{cluster: conf.ClusterID, proxyCAs: conf.ProxyCAs, servers: servers}
	return p, p.set(conf.CAPin)
}

func (p *caPin) set(text string) error {
	b, err := hex.DecodeString(strings.TrimPrefix(text, "sha256:"))
	if err != nil || len(b) != sha256.Size {
		return Errorf(CodeInvalid, "the CA pin is not a SHA-256 in hex").WithHint("copy it again from the control plane")
	}
	sum := [sha256.Size]byte(b)
	p.sum.Store(&sum)
	return nil
}

// verify accepts a server only when one certificate of its chain has the pinned public
// key and vouches for the rest. With a cluster, the server's certificate must name that
// cluster's control plane; without, the host.
func (p *caPin) verify(cs tls.ConnectionState) error {
	roots, between, want := x509.NewCertPool(), x509.NewCertPool(), *p.sum.Load()
	found := false
	for _, cert := range cs.PeerCertificates {
		between.AddCert(cert)
		if sha256.Sum256(cert.RawSubjectPublicKeyInfo) == want {
			roots.AddCert(cert)
			found = true
		}
	}
	if !found && p.isProxy(cs, between) {
		return nil
	}
	if !found {
		return strangerError("no certificate of the server has the pinned key")
	}
	leaf, options := cs.PeerCertificates[0], x509.VerifyOptions{DNSName: cs.ServerName, Roots: roots, Intermediates: between}
	if p.cluster != "" {
		options.DNSName = ""
		if !slices.ContainsFunc(leaf.URIs, func(u *url.URL) bool { return u.String() == ControlPlaneURI(p.cluster) }) {
			return strangerError("its certificate does not belong to the control plane of cluster " + p.cluster)
		}
	}
	_, err := leaf.Verify(options)
	return err
}

// isProxy reports whether proxyCAs vouch for the server. The cluster's own authorities are left
// out, so that one that was rotated away is not trusted again through an old CA file.
func (p *caPin) isProxy(cs tls.ConnectionState, between *x509.CertPool) bool {
	return p.proxyCAs != nil && slices.ContainsFunc(p.servers, func(u *url.URL) bool {
		if cs.ServerName != "" && !strings.EqualFold(cs.ServerName, strings.TrimSuffix(u.Hostname(), ".")) { // an IP address has none
			return false
		}
		chains, err := cs.PeerCertificates[0].Verify(x509.VerifyOptions{DNSName: u.Hostname(), Roots: p.proxyCAs, Intermediates: between})
		return err == nil && (p.cluster == "" || chains[0][len(chains[0])-1].Subject.SerialNumber != p.cluster)
	})
}

// SetCAPin makes another authority the only one that may vouch for the server, from the
// next connection on: the cluster's authority was rotated. A client that was made without
// a [ClientConfig.CAPin] has none to replace, and stays as it is.
func (c *Client) SetCAPin(pin string) error {
	if c.pin == nil {
		return nil
	}
	if err := c.pin.set(pin); err != nil {
		return err
	}
	c.CloseIdle()
	return nil
}

// recertify reports whether a call was refused because its connection was opened by a
// certificate that is good no more, as one of an authority that was replaced. The next
// connection shows the next certificate. The refused answer is then read and closed.
func (c *Client) recertify(req *http.Request, resp *http.Response) bool {
	if c.conf.Certificate == nil || resp.StatusCode != http.StatusForbidden || !resp.Close || !rewind(req) {
		return false
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxProblem))
	resp.Body.Close()
	c.CloseIdle()
	return true
}

// maxSigned is how often one call is signed: each time but the first, the control
// plane has said what to sign for. It may start again in between.
const maxSigned = 3

// signer signs the calls that show a worker's key. A nil one signs nothing.
type signer struct {
	key     ed25519.PrivateKey
	keyHash string
	heard   atomic.Pointer[heardRun]
}

// heardRun is the run of the control plane that the worker signs for, and when it
// heard of it. The worker adds its own steady time: its wall clock may be wrong.
type heardRun struct {
	run Run
	at  time.Time
	key *RunKey // nil: the run takes none
}

func newSigner(conf ClientConfig) *signer {
	if conf.SigningKey == nil || conf.WorkerKey == "" {
		return nil
	}
	sum := sha256.Sum256([]byte(conf.WorkerKey))
	s := &signer{key: conf.SigningKey, keyHash: hex.EncodeToString(sum[:])}
	s.heard.Store(&heardRun{run: Run{ID: "0"}, at: time.Now()}) // no control plane has this name: the first answer says its own
	return s
}

// now returns the run to sign for, as it is by now.
func (h *heardRun) now() Run {
	return Run{ID: h.run.ID, Time: h.run.Time + time.Since(h.at).Milliseconds()}
}

// sign signs a call of the worker protocol, and leaves any other as it is.
func (s *signer) sign(req *http.Request) error {
	if s == nil || !strings.Contains(req.URL.Path, "/v1/worker/") {
		return nil
	}
	heard := s.heard.Load()
	g := Signature{Run: heard.now()}
	rand.Read(g.Nonce[:])
	if !NamesContent(req.URL.Path) {
		h := sha256.New()
		if req.Body != nil {
			if _, err := io.Copy(h, req.Body); err != nil {
				return err
			}
			if !rewind(req) {
				return Errorf(CodeInvalid, "the body of a signed request must be readable twice")
			}
		}
		h.Sum(g.Body[:0])
	}
	call := SignedCall{KeyHash: s.keyHash, Method: req.Method, Target: SignedTarget(req.URL), Epoch: req.Header.Get(HeaderEpoch)}
	if heard.key == nil {
		g.Sign(s.key, call)
		delete(req.Header, HeaderRunKey) // of an earlier try
	} else {
		g.Key, g.Value = [ed25519.PublicKeySize]byte(s.key.Public().(ed25519.PublicKey)), heard.key.Sign(&g, call)
		req.Header[HeaderRunKey] = []string{heard.key.Offer}
	}
	req.Header[HeaderSignature] = []string{g.String()}
	return nil
}

// again reports whether a call was refused because of what it was signed for, and can
// be signed and sent again. The refused answer is then read and closed.
func (s *signer) again(req *http.Request, resp *http.Response) bool {
	if s == nil || resp.StatusCode != http.StatusUnauthorized {
		return false
	}
	run, err := ParseRun(resp.Header.Get(HeaderSignFor))
	if err != nil {
		return false
	}
	var seed [32]byte
	rand.Read(seed[:])
	s.heard.Store(&heardRun{run: run, at: time.Now(), key: OfferRunKey(run.ID, s.keyHash, s.key, seed)})
	if !rewind(req) {
		return false
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxProblem)) // so that the connection can be used again
	resp.Body.Close()
	return true
}

// readable returns what is to be uploaded as a reader that can be read twice, where a
// signature covers its bytes: once to sign them, once to send them.
func (s *signer) readable(path string, r io.Reader) (io.Reader, error) {
	if s == nil || r == nil || NamesContent(path) || s.beginning(r) != nil {
		return r, nil
	}
	whole, err := io.ReadAll(io.LimitReader(r, MaxRequest+1)) // more is refused anyway
	return bytes.NewReader(whole), err
}

// beginning returns what sets r back to where it is; nil if r cannot go back, or if
// nobody signs.
func (s *signer) beginning(r io.Reader) func() error {
	at, ok := r.(io.Seeker)
	if s == nil || !ok {
		return nil
	}
	start, err := at.Seek(0, io.SeekCurrent)
	if err != nil { // a pipe
		return nil
	}
	return func() error {
		_, err := at.Seek(start, io.SeekStart)
		return err
	}
}

// rewind makes the body of a request readable from its beginning, if it can.
func rewind(req *http.Request) bool {
	if req.Body == nil || req.Body == http.NoBody {
		return true
	}
	if req.GetBody == nil {
		return false
	}
	body, err := req.GetBody()
	if err == nil {
		req.Body = body
	}
	return err == nil
}
