// Package guest carries out, on the other members of a job on several hosts, what member 0
// starts there. mpirun and programs like it begin a process on each host by a remote shell,
// which they take for SSH. Here that is [Main] with "start", and it needs no account, key or
// server of SSH: each member but the first runs [Main] with "serve" in place of the job's
// command. Both prove to each other that they belong to the same attempt, by keys that were
// made for it. What is started has the account, the limits and the control group of the guest.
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

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/rsh"
)

// Argument leads a program that is a worker to [Main]: it is the first of a supervisor's.
const Argument = "guest"

// What Main does is its first argument, and the file of the pass its second.
const (
	Serve = "serve" // carry out what member 0 starts, until it is told to end
	Start = "start" // start a command on another member: HOST COMMAND..., as for ssh
)

// Pass is what one member needs to speak with the others. It holds a secret.
type Pass struct {
	Rank   int                   `json:"rank"`
	Key    []byte                `json:"key"`    // the private one, which NewKey made
	Places []entropy.MemberPlace `json:"places"` // of all members, with their public keys

	ledger rsh.Ledger
}

// NewKey makes the key of a member for one attempt, and what the others know it by.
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

// Name returns by which name member 0 starts something on a member. It is no name of a host:
// several members may be on one.
func Name(rank int) string { return rsh.Name(rank) }

// config returns how this member speaks with another one, which has to have its key. TLS
// proves that both have the private ones.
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
		InsecureSkipVerify: true, // no authority vouches for these certificates: the key itself is known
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

// Main is the program. It returns the exit code.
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
