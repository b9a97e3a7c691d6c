package identity

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"strconv"

	"github.com/entropy-fabric/entropy"
)

// SealKeyFile (in a control plane's data directory) holds the key of its [Sealer]. The file has mode 0600.
const SealKeyFile = "seal.key"

// Sealer encrypts small secrets for storage where others can read them, such as in journal events, which may be
// published. Its key never leaves the control plane. It is safe for concurrent use.
type Sealer struct {
	aead cipher.AEAD
	key  []byte
}

// Derive returns a key for one purpose; see [Derive].
func (s *Sealer) Derive(purpose string) []byte { return Derive(s.key, purpose) }

// Fence returns the proof that a control plane holding this sealer's key has taken over in the given epoch. The
// previous control plane stops when it receives the proof.
func (s *Sealer) Fence(epoch uint64) entropy.Fence {
	return entropy.Fence{Epoch: epoch, Proof: base64.RawURLEncoding.EncodeToString(s.Derive("fence/" + strconv.FormatUint(epoch, 10)))}
}

// OpenSealer returns a sealer that uses the key at path, generating the key if the file is missing.
func OpenSealer(path string) (*Sealer, error) {
	key, err := loadOrCreateSecret(path)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block) // one key can safely encrypt 2^32 secrets
	if err != nil {
		return nil, err
	}
	return &Sealer{aead, key}, nil
}

// Seal encrypts a secret and returns it as text. Decrypting it requires the same name.
func (s *Sealer) Seal(name string, secret []byte) string {
	return base64.RawURLEncoding.EncodeToString(s.aead.Seal(nil, nil, secret, []byte(name)))
}

// Open decrypts a secret that [Sealer.Seal] encrypted with the same name.
func (s *Sealer) Open(name, sealed string) ([]byte, error) {
	b, err := base64.RawURLEncoding.DecodeString(sealed)
	if err == nil {
		b, err = s.aead.Open(nil, nil, b, []byte(name))
	}
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "cannot decrypt the data for %s: it is damaged, or %s has changed", name, SealKeyFile).
			WithHint("restore %s from the same backup as the journal", SealKeyFile)
	}
	return b, nil
}
