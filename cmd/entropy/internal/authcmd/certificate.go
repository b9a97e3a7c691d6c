package authcmd

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/connect"
)

const caIssueLong = `Create a private key and a client certificate for the holder of the token. Other
programs, such as curl, NATS clients and browsers, need them when the control plane
requires mutual TLS (entropy control --mtls). The command writes three files:

  client.key   the private key, readable only by its owner
  client.pem   the client certificate
  ca.pem       the CA certificate that verifies the control plane

Run it again to renew the certificate for the same key. To convert it for a browser:

  openssl pkcs12 -export -inkey client.key -in client.pem -out client.p12`

func caIssueCommand(a *cli.App) *cobra.Command {
	var out string
	var ttl time.Duration
	c := &cobra.Command{
		Use:   "issue",
		Short: "Issue a client certificate for a token",
		Long:  caIssueLong,
		Example: `  entropy ca issue --token-file robot.token --out /etc/robot
  curl --cert client.pem --key client.key --cacert ca.pem -H "Authorization: Bearer $TOKEN" https://lab1:7600/v1/status`,
		Args: cli.Argument(0, 0, ""),
	}
	c.Flags().StringVar(&out, "out", ".", "write the files to `DIR`")
	cli.DurationVar(c.Flags(), &ttl, "ttl", auth.MaxCertificateLife, "lifetime of the certificate, at most 90d")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		conf, err := a.Finder().Client()
		if err != nil {
			return err
		}
		conf.Certificate = nil
		var issued auth.Certificate
		files := &identity.ClientCertificate{KeyFile: filepath.Join(out, identity.ClientKeyFile), CertFile: filepath.Join(out, identity.ClientCertFile),
			Fetch: func(ctx context.Context, csr string) (string, error) {
				issued, err = connect.Certify(ctx, conf, auth.CertificateRequest{CSR: csr, TTL: entropy.Duration(ttl)})
				return issued.Certificate, err
			}}
		if err := files.Renew(ctx); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(out, identity.CACertFile), []byte(issued.CA), 0o644); err != nil {
			return err
		}
		return a.One(issued, func() error {
			return a.Printf("wrote %s, %s and %s; valid until %s\n", files.KeyFile, files.CertFile,
				filepath.Join(out, identity.CACertFile), issued.NotAfter.Local().Format("2006-01-02 15:04"))
		})
	})
}
