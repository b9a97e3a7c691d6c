// Package identity authenticates callers by their credentials. It generates and parses credentials, stores secrets
// in files that only their owner can read, and checks requests against the known tokens and worker keys.
//
// A credential has the form
//
//	ent_<role>_<id>_<43 characters of base64url>_<8 hex digits of CRC-32C>
//
// The id is the worker's name for a worker key, the job's ID for a job token, and random otherwise. Entropy stores
// only the [Hash] of a credential. The checksum distinguishes a typing error from a guess, and rejects it without a
// lookup.
//
// # What it does not do
//
// It has no journal: the caller loads tokens and keys at startup, and passes on every change. It does not encrypt
// traffic: TLS does that for non-loopback connections.
package identity

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

const (
	prefix       = "ent_"
	secretBytes  = 32
	secretLength = 43 // length of 32 bytes in base64url without padding
	sumLength    = 8  // length of a CRC-32C in hex

	// MaxLength is the maximum length of a credential in bytes, including one wrapped in an [auth.Ticket]. Longer
	// input is rejected without being parsed.
	MaxLength = len("ent1.") + core.MaxIDLength + 1 + 64 + 1 + len(prefix) + 16 + 1 + core.MaxIDLength + 1 + secretLength + 1 + sumLength
)

// Credential is a parsed credential. It has not been verified.
type Credential struct {
	Role core.Role
	ID   string // the worker's name for a worker key, the job's ID for a job token, or else the token's ID
	Hash string // see Hash

	// Cluster and CAPin come from the enclosing [auth.Ticket], and are "" for a bare credential. Hash does not
	// cover them.
	Cluster, CAPin string

	proof [secretBytes]byte // the secret of a job token; see JobToken
}

// New generates a credential for a role, and the [auth.Token] to store for it. The caller sets the token's CreatedAt
// and ExpiresAt. The secret cannot be recovered from the token.
func New(role core.Role) (secret string, tok auth.Token, err error) {
	var id [8]byte
	rand.Read(id[:]) // never fails: crypto/rand documents it
	secret, err = compose(role, hex.EncodeToString(id[:]))
	if err != nil {
		return "", auth.Token{}, err
	}
	return secret, auth.Token{ID: hex.EncodeToString(id[:]), Role: role, Hash: Hash(secret)}, nil
}

// NewWorkerKey makes the credential of a worker with this name.
func NewWorkerKey(name entropy.WorkerID) (secret string, err error) {
	return compose(core.RoleWorker, string(name))
}

// NewSecret generates a new secret for an existing token, in the same format as [New].
func NewSecret(role core.Role, id string) (secret string, err error) { return compose(role, id) }

func compose(role core.Role, id string) (string, error) {
	if !knownRole(role) || role == core.RoleJob {
		return "", entropy.Errorf(entropy.CodeInvalid, "unknown role %q", role).WithHint("use admin, worker or join")
	}
	if err := core.ValidateID("name", id); err != nil {
		return "", err
	}
	var b [secretBytes]byte
	rand.Read(b[:])
	text := prefix + string(role) + "_" + id + "_" + base64.RawURLEncoding.EncodeToString(b[:])
	return text + "_" + checkSum(text), nil
}

func knownRole(r core.Role) bool {
	return r.OnBus() || r == core.RoleAdmin || r == core.RoleWorker || r == core.RoleJoin || r == core.RolePerson || r == core.RoleJob ||
		r == core.RoleStandby
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checkSum(text string) string {
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(text), castagnoli))
}

// Hash returns the stored form of a credential: the SHA-256 of its text, in hex. The text has 256 random bits, so it
// needs no salt or slow hash.
func Hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// Parse parses a credential, or an [auth.Ticket] that contains one. It checks only the format and the checksum.
// Its errors never include the secret.
func Parse(text string) (Credential, error) {
	fail := func(why string) (Credential, error) {
		return Credential{}, entropy.Errorf(entropy.CodeUnauthorized, "the token %s", why).
			WithHint("copy the whole token again from its file or terminal, or create another with `entropy token create`")
	}
	if len(text) > MaxLength {
		return fail("is too long")
	}
	if auth.IsTicket(text) {
		t, err := auth.ParseTicket(text)
		if err != nil {
			e := entropy.AsError(err)
			return Credential{}, entropy.Errorf(entropy.CodeUnauthorized, "%s", e.Message).WithHint("%s", e.Hint)
		}
		if auth.IsTicket(t.Secret) {
			return fail("is damaged")
		}
		c, err := Parse(t.Secret)
		c.Cluster, c.CAPin = t.ClusterID, t.CAPin
		return c, err
	}
	if len(text) > len("ent1.") && strings.HasPrefix(text, "ent") && '0' <= text[3] && text[3] <= '9' && text[4] == '.' {
		return fail("is from a different release of Entropy")
	}
	body, ok := strings.CutPrefix(text, prefix)
	tail := secretLength + 2 + sumLength // length of the suffix _<secret>_<checksum>
	if !ok {
		return fail("is not an Entropy token: it must begin with ent")
	}
	if len(body) <= tail {
		return fail("is truncated")
	}
	sum := text[len(text)-sumLength:]
	secret := body[len(body)-tail:]
	if secret[0] != '_' || secret[1+secretLength] != '_' || sum != checkSum(text[:len(text)-sumLength-1]) {
		return fail("is damaged or truncated: its checksum does not match")
	}
	role, id, _ := strings.Cut(body[:len(body)-tail], "_")
	if !knownRole(core.Role(role)) || core.ValidateID("id", id) != nil {
		return fail("has no role and ID")
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(secret[1 : 1+secretLength])
	if err != nil {
		return fail("is damaged: its secret is not base64url")
	}
	c := Credential{Role: core.Role(role), ID: id, Hash: Hash(text)}
	if c.Role == core.RoleJob {
		copy(c.proof[:], raw)
	}
	return c, nil
}
