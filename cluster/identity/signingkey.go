package identity

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
)

// SigningKeyFile holds the private key with which a worker signs its calls. Its mode is 0600. The private key never
// leaves the worker; the control plane receives only the public key.
const SigningKeyFile = "signing.key"

// LoadOrCreateSigningKey returns the private key at path, generating it if the file is missing. Concurrent processes get
// the same key.
func LoadOrCreateSigningKey(path string) (ed25519.PrivateKey, error) {
	seed, err := loadOrCreateSecret(path)
	if errors.Is(err, fs.ErrExist) {
		seed, err = loadOrCreateSecret(path)
	}
	if err != nil {
		return nil, err
	}
	return ed25519.NewKeyFromSeed(seed), nil
}
