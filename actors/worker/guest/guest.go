// Package guest lets member 0 of a multi-node job run commands on the other members, which are called guests.
// Launchers such as mpirun start a process on each host through a remote shell. [Main] with "start" replaces ssh
// for this, and needs no SSH account, key or server. Each guest runs [Main] with "serve" instead of the job's
// command. The two sides authenticate each other with keys generated for the attempt. Commands run with the guest's
// account, limits and cgroup.
package guest

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"os"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/internal/rsh"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Argument is the first argument that makes the supervisor command run [Main].
const Argument = "guest"

// Subcommands of Main. Each is followed by the path of the [Pass] file.
const (
	Serve = "serve" // run commands from member 0 until terminated
	Start = "start" // start a command on another member: HOST COMMAND..., as for ssh
)

// Pass holds the credentials and addresses with which a member connects to the others. It contains a private key.
type Pass struct {
	Rank   int                `json:"rank"`
	Key    []byte             `json:"key"`    // private key from NewKey
	Places []jobs.MemberPlace `json:"places"` // addresses and public keys of all members

	ledger rsh.Ledger
}

// NewKey generates a member's key pair for one attempt.
func NewKey() (private []byte, public string, err error) {
	pub, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, "", fmt.Errorf("make the key of a member: %w", err)
	}
	return key.Seed(), base64.StdEncoding.EncodeToString(pub), nil
}

// Write writes the pass into a new file that only this user can read.
func (p *Pass) Write(file string) error {
	b, err := json.Marshal(p)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("write the key of a member: %w", err)
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}

func readPass(file string) (*Pass, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the key of this member: %w", err)
	}
	p := &Pass{ledger: rsh.LedgerOf(file)}
	if err := json.Unmarshal(b, p); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if p.Rank < 0 || p.Rank >= len(p.Places) || len(p.Key) != ed25519.SeedSize {
		return nil, fmt.Errorf("%s is not a valid member pass", file)
	}
	return p, nil
}

// Name returns the name by which member 0 addresses a member. It is not a host name, because several members may
// share a host.
func Name(rank int) string { return rsh.Name(rank) }

// config returns a mutual TLS configuration that accepts only the public key of the other member.
func (p *Pass) config(other int) (*tls.Config, error) {
	want, err := base64.StdEncoding.DecodeString(p.Places[other].Key)
	if err != nil || len(want) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("member %d has not published a key", other)
	}
	key := ed25519.NewKeyFromSeed(p.Key)
	now := time.Now()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("make the certificate of a member: %w", err)
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		Certificates:       []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true, // the certificates are self-signed; VerifyConnection checks the pinned key
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) > 0 {
				if got, ok := s.PeerCertificates[0].PublicKey.(ed25519.PublicKey); ok && bytes.Equal(got, want) {
					return nil
				}
			}
			return fmt.Errorf("it does not have the key of member %d of this attempt", other)
		},
	}, nil
}

// Main runs a subcommand and returns its exit code.
func Main(args []string) int {
	code, err := run(args)
	if err != nil {
		fmt.Fprintln(os.Stderr, "entropy:", err)
		return 255 // as ssh does
	}
	return code
}

func run(args []string) (int, error) {
	if len(args) < 2 {
		return 0, errors.New("usage: guest serve|start PASS; it is started by the worker")
	}
	pass, err := readPass(args[1])
	if err != nil {
		return 0, err
	}
	switch args[0] {
	case Serve:
		return 0, pass.serve()
	case Start:
		return pass.start(args[2:])
	}
	return 0, fmt.Errorf("%q is neither serve nor start", args[0])
}
