package connect

import (
	"context"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// Certified has a client prove itself by a certificate too, to a control plane that wants
// one. The key of this account lies beside its login; each token has its certificate.
func (f *Finder) Certified(conf entropy.ClientConfig) entropy.ClientConfig {
	if dir := f.attemptDir(conf.Token); dir != "" {
		return CertifiedIn(dir, conf) // an attempt's files go with it
	}
	beside := f.LoginFile()
	if beside == "" {
		return conf
	}
	return CertifiedIn(filepath.Dir(beside), conf)
}

// CertifiedIn is [Finder.Certified] with the directory for the key and the certificate.
func CertifiedIn(dir string, conf entropy.ClientConfig) entropy.ClientConfig {
	c, err := identity.Parse(conf.Token)
	if err != nil {
		return conf
	}
	plain := conf
	conf.Certificate = (&identity.ClientCertificate{KeyFile: filepath.Join(dir, identity.ClientKeyFile), CertFile: filepath.Join(dir, "client-"+c.ID+".pem"),
		Fetch: func(ctx context.Context, csr string) (string, error) {
			cert, err := Certify(ctx, plain, entropy.CertificateRequest{CSR: csr})
			return cert.Certificate, err
		}}).Get
	return conf
}

// Certify has a certificate issued, on a connection that shows none.
func Certify(ctx context.Context, conf entropy.ClientConfig, r entropy.CertificateRequest) (entropy.Certificate, error) {
	client, err := entropy.NewClient(conf)
	if err != nil {
		return entropy.Certificate{}, err
	}
	defer client.CloseIdle()
	return client.Certify(ctx, r)
}
