package enroll

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/url"
	"slices"
)

// chainShown ends a TLS handshake with the certificates that the server has shown.
type chainShown []*x509.Certificate

func (chainShown) Error() string { return "the server has shown its certificates" }

// serverChain returns the unverified certificates of an https server. It ends the handshake
// there, so no request is sent.
func serverChain(ctx context.Context, server string, proxy func(*http.Request) (*url.URL, error)) ([]*x509.Certificate, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, server, nil)
	if err != nil {
		return nil, err
	}
	t := &http.Transport{Proxy: proxy, TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, // the pairing code verifies them
		VerifyConnection: func(cs tls.ConnectionState) error { return chainShown(cs.PeerCertificates) }}}
	resp, err := t.RoundTrip(req)
	if err == nil {
		return nil, errors.Join(errors.New("the server does not use TLS"), resp.Body.Close())
	}
	if chain, ok := errors.AsType[chainShown](err); ok && len(chain) > 0 {
		return chain, nil
	}
	return nil, err
}

// forProxy reports whether roots were given for a proxy that ends TLS: they hold no CA of
// the cluster. They then apply instead of the remembered pin, as they do instead of a token's.
func forProxy(roots *x509.CertPool, cluster string) bool {
	ours := func(subject []byte) bool { return bytes.Contains(subject, []byte(cluster)) }
	return roots != nil && !slices.ContainsFunc(roots.Subjects(), ours) //nolint:staticcheck // it omits only the system's CAs
}
