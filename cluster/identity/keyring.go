package identity

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"io/fs"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
)

const (
	// secretKeyBytes is the length of each secret in a [Keyring], and of the key of a [Sealer].
	secretKeyBytes = 32
	// maxRetired is the number of most recently retired secrets to keep.
	maxRetired = 8
)

// Keyring holds the secrets that all members of a cluster share, 32 bytes each. The first is the primary, but all are
// accepted. Other keys are derived from them; see [Derive].
//
// A rotation has three steps: accept the new secret alongside the old one, make it the primary, and drop the old one.
// Each step increments Version, and starts once every member has applied the previous step.
//
// Invariant: a keyring has two secrets during a rotation, and one otherwise.
type Keyring struct {
	Version uint64 // starts at 1
	Keys    [][]byte
	// Retired holds former secrets, newest first. Only the control plane keeps them, to answer discovery queries from
	// members that missed a rotation.
	Retired [][]byte
}

// Stage returns the current rotation stage.
func (k Keyring) Stage() auth.KeyStage {
	return []auth.KeyStage{auth.KeysSettled, auth.KeysInstalled, auth.KeysUsed}[(k.Version-1)%3]
}

// Next returns the keyring after one more rotation step. The first step generates a new secret. k is not modified.
func (k Keyring) Next() Keyring {
	next := Keyring{Version: k.Version + 1, Retired: k.Retired}
	switch k.Stage() {
	case auth.KeysSettled:
		fresh := make([]byte, secretKeyBytes)
		rand.Read(fresh) // never fails: crypto/rand documents it
		next.Keys = [][]byte{k.Keys[0], fresh}
	case auth.KeysInstalled:
		next.Keys = [][]byte{k.Keys[1], k.Keys[0]}
	case auth.KeysUsed:
		next.Keys = k.Keys[:1]
		retired := append([][]byte{k.Keys[1]}, k.Retired...)
		next.Retired = retired[:min(len(retired), maxRetired)]
	}
	return next
}

// Derive derives a key for purpose from each secret, in order; see [Derive].
func (k Keyring) Derive(purpose string) [][]byte { return deriveAll(k.Keys, purpose) }

// DeriveRetired is like [Keyring.Derive] for the retired secrets.
func (k Keyring) DeriveRetired(purpose string) [][]byte { return deriveAll(k.Retired, purpose) }

func deriveAll(secrets [][]byte, purpose string) [][]byte {
	keys := make([][]byte, len(secrets))
	for i, s := range secrets {
		keys[i] = Derive(s, purpose)
	}
	return keys
}

// Shared encodes the keyring for members, without the retired secrets. Version 1 is encoded as the bare secret, for
// compatibility with earlier releases.
func (k Keyring) Shared() string {
	if k.Version == 1 && len(k.Keys) == 1 {
		return encodeSecrets(k.Keys)
	}
	return strconv.FormatUint(k.Version, 10) + "." + encodeSecrets(k.Keys)
}

// text returns the keyring as the control plane keeps it: VERSION.KEYS.RETIRED.
func (k Keyring) text() string {
	if len(k.Retired) == 0 {
		return k.Shared()
	}
	return k.Shared() + "." + encodeSecrets(k.Retired)
}

func encodeSecrets(secrets [][]byte) string {
	texts := make([]string, len(secrets))
	for i, s := range secrets {
		texts[i] = base64.RawURLEncoding.EncodeToString(s)
	}
	return strings.Join(texts, ",")
}

// ParseKeyring reads the text of a keyring.
func ParseKeyring(text string) (Keyring, error) {
	k := Keyring{Version: 1}
	parts := strings.Split(text, ".")
	var err error
	if len(parts) > 1 {
		k.Version, err = strconv.ParseUint(parts[0], 10, 64)
		parts = parts[1:]
	}
	if err == nil {
		k.Keys, err = decodeSecrets(parts[0])
	}
	if err == nil && len(parts) > 1 {
		k.Retired, err = decodeSecrets(parts[1])
	}
	if err != nil || len(parts) > 2 || k.Version == 0 || !k.valid() {
		return Keyring{}, entropy.Errorf(entropy.CodeInvalid, "the cluster's key is damaged").
			WithHint("restore %s from a backup; a worker gets it again when it joins", ClusterKeyFile)
	}
	return k, nil
}

// valid reports whether the keyring's invariant holds.
func (k Keyring) valid() bool {
	if k.Stage() == auth.KeysSettled {
		return len(k.Keys) == 1 && len(k.Retired) <= maxRetired
	}
	return len(k.Keys) == 2 && !bytes.Equal(k.Keys[0], k.Keys[1]) && len(k.Retired) <= maxRetired
}

// errSecret reports a malformed secret without quoting it.
var errSecret = errors.New("not a secret of 32 bytes")

func decodeSecrets(text string) (secrets [][]byte, err error) {
	for t := range strings.SplitSeq(text, ",") {
		b, err := base64.RawURLEncoding.Strict().DecodeString(t)
		if err != nil || len(b) != secretKeyBytes {
			return nil, errSecret
		}
		secrets = append(secrets, b)
	}
	return secrets, nil
}

// LoadOrCreateKeyring loads the keyring at path, or creates one with a single secret. Only a control plane should
// create a keyring.
func LoadOrCreateKeyring(path string) (Keyring, error) {
	k, err := LoadKeyring(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return k, err
	}
	secret, err := loadOrCreateSecret(path)
	return Keyring{Version: 1, Keys: [][]byte{secret}}, err
}

// LoadKeyring loads the keyring at path. The error is fs.ErrNotExist if the file is missing, as it is on a worker that
// has not joined.
func LoadKeyring(path string) (Keyring, error) {
	text, err := ReadSecretFile(path)
	if err != nil {
		return Keyring{}, err
	}
	return ParseKeyring(text)
}

// SaveKeyring replaces the file durably, retired secrets included.
func SaveKeyring(path string, k Keyring) error { return WriteSecretFile(path, k.text()) }

// loadOrCreateSecret returns the secret stored at path, generating it if the file is missing.
func loadOrCreateSecret(path string) ([]byte, error) {
	text, err := ReadSecretFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		secret := make([]byte, secretKeyBytes)
		rand.Read(secret)
		return secret, createSecretFile(path, encodeSecrets([][]byte{secret}))
	}
	if err != nil {
		return nil, err
	}
	secrets, err := decodeSecrets(text)
	if err != nil || len(secrets) != 1 {
		return nil, damaged(path)
	}
	return secrets[0], nil
}
