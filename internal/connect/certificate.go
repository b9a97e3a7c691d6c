package connect

import (
	"context"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// Certified adds a client certificate to conf, for control planes that require one. The account's key is stored next
// to its login file, with one certificate per token.
func (f *Finder) Certified(conf entropy.ClientConfig) entropy.ClientConfig {
	if dir := f.attemptDir(conf.Token); dir != "" {
		return CertifiedIn(dir, conf) // in a job, use the attempt's temporary directory, so that the key is deleted with it
	}
	beside := f.LoginFile()
	if beside == "" {
		return conf
	}
	return CertifiedIn(filepath.Dir(beside), conf)
}

// CertifiedIn is like [Finder.Certified], but stores the key and the certificate in dir.
func CertifiedIn(dir string, conf entropy.ClientConfig) entropy.ClientConfig {
	c, err := identity.Parse(conf.Token)
	if err != nil {
		return conf
	}
	plain := conf
	conf.Certificate = (&identity.ClientCertificate{KeyFile: filepath.Join(dir, identity.ClientKeyFile), CertFile: filepath.Join(dir, "client-"+c.ID+".pem"),
		Fetch: func(ctx context.Context, csr string) (string, error) {
			cert, err := Certify(ctx, plain, auth.CertificateRequest{CSR: csr})
			return cert.Certificate, err
		}}).Get
	return conf
}

// Certify requests a client certificate, over a connection that does not present one.
func Certify(ctx context.Context, conf entropy.ClientConfig, r auth.CertificateRequest) (auth.Certificate, error) {
	client, err := entropy.NewClient(conf)
	if err != nil {
		return auth.Certificate{}, err
	}
	defer client.CloseIdle()
	return client.Certify(ctx, r)
}
