package backup

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"

	"filippo.io/age"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
)

// errDamaged marks stored content that was read but is not what was written. Any other
// read error says nothing about the content.
var errDamaged = errors.New("damaged content")

// key encrypts a location. Its public half is never stored there, so write access to the
// location is not enough to forge a backup.
type key struct {
	file     string
	identity *age.X25519Identity
	id       string       // not secret; distinguishes a wrong key from damage
	names    cipher.Block // encrypts the names of blobs
}

// CreateKey writes a new backup key to a file that must not exist, and returns the key's
// ID. The file is an age identity file that only its owner can read.
func CreateKey(file string) (id string, err error) {
	identity, err := age.GenerateX25519Identity() //nolint:staticcheck // a quantum attack needs the public key, which is never stored
	if err != nil {
		return "", err
	}
	k, err := newKey(file, identity)
	if err != nil {
		return "", err
	}
	err = atomicfile.Create(file, fmt.Appendf(nil, "# Entropy backup key %s\n%s\n", k.id, identity), 0o600)
	switch {
	case errors.Is(err, fs.ErrExist):
		return "", entropy.Errorf(entropy.CodeConflict, "%s already exists", file).
			WithHint("choose another file; backups made with a key cannot be restored without it")
	case err != nil:
		return "", entropy.Errorf(entropy.CodeInvalid, "cannot create the backup key: %v", err).
			WithHint("choose a file in an existing directory that this account can write to")
	}
	return k.id, nil
}

// CheckKey returns an error unless the file holds a backup key.
func CheckKey(file string) error {
	_, err := readKey(file)
	return err
}

func readKey(file string) (*key, error) {
	b, err := smallfile.Read(file)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "cannot read the backup key: %v", err).
			WithHint("check --backup-key-file and the file's owner; for a new location, create a key with: entropy backup keygen FILE")
	}
	// The parser's error is not shown because it may quote the file.
	if all, err := age.ParseIdentities(bytes.NewReader(b)); err == nil && len(all) == 1 {
		if identity, ok := all[0].(*age.X25519Identity); ok {
			return newKey(file, identity)
		}
	}
	return nil, entropy.Errorf(entropy.CodeInvalid, "%s is not a backup key: it must contain one line that starts with AGE-SECRET-KEY-1", file).
		WithHint("name a file created by: entropy backup keygen FILE")
}

func newKey(file string, identity *age.X25519Identity) (*key, error) {
	const nameKeySize, idSize = 32, 8
	derived, err := hkdf.Key(sha256.New, []byte(identity.String()), nil, "entropy backup names and key id", nameKeySize+idSize)
	if err != nil {
		return nil, err
	}
	names, err := aes.NewCipher(derived[:nameKeySize])
	return &key{file, identity, hex.EncodeToString(derived[nameKeySize:]), names}, err
}

// encrypted is a target that encrypts each file in the age format. It also encrypts the names of blobs: a name is the
// content's hash, which would let anyone check a guess at the content.
type encrypted struct {
	target
	key *key
}

// rename encrypts or decrypts a blob's name, and leaves other names alone. Each half of the SHA-256 is encrypted as
// one block. Such blocks never repeat, so no cipher mode is needed.
func rename(name string, crypt func(dst, src []byte)) string {
	sum, err := hex.DecodeString(path.Base(name))
	if err != nil || len(sum) != sha256.Size || name != blobName(hex.EncodeToString(sum)) {
		return name
	}
	crypt(sum, sum)
	crypt(sum[aes.BlockSize:], sum[aes.BlockSize:])
	return blobName(hex.EncodeToString(sum))
}

func (e encrypted) put(ctx context.Context, name string, content []byte) error {
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, e.key.identity.Recipient())
	if err != nil {
		return err
	}
	_, err = w.Write(content)
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	return e.target.put(ctx, rename(name, e.key.names.Encrypt), sealed.Bytes())
}

func (e encrypted) get(ctx context.Context, name string) ([]byte, error) {
	b, err := e.target.get(ctx, rename(name, e.key.names.Encrypt))
	if err != nil || name == formatFile {
		return b, err
	}
	r, err := age.Decrypt(bytes.NewReader(b), e.key.identity)
	if err == nil {
		b, err = io.ReadAll(r)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: it cannot be decrypted", errDamaged)
	}
	return b, nil
}

func (e encrypted) list(ctx context.Context, folder string) (listing, error) {
	sealed, err := e.target.list(ctx, folder)
	files := make(listing, len(sealed))
	for name, stamp := range sealed {
		files[rename(name, e.key.names.Decrypt)] = stamp
	}
	return files, err
}

func (e encrypted) remove(ctx context.Context, name string) error {
	return e.target.remove(ctx, rename(name, e.key.names.Encrypt))
}
