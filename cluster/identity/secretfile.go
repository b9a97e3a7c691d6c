package identity

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// maxSecretFile bounds what is read of a secret file, in bytes.
const maxSecretFile = 4 << 10

// WriteSecretFile writes a secret and a newline to path, readable by its owner
// alone, durably and atomically: a reader sees the old file or the new one.
func WriteSecretFile(path, secret string) error { return writeFile(path, secret+"\n", 0o600) }

// writeFile replaces a file atomically and durably.
func writeFile(path, text string, mode fs.FileMode) error {
	if err := atomicfile.Write(path, []byte(text), mode); err != nil {
		return fmt.Errorf("write %s: %w", filepath.Base(path), err)
	}
	return nil
}

// createSecretFile is like WriteSecretFile, but fails with fs.ErrExist if path already exists.
func createSecretFile(path, secret string) error {
	if err := atomicfile.Create(path, []byte(secret+"\n"), 0o600); err != nil {
		return fmt.Errorf("write secret: %w", err)
	}
	return nil
}

// ReadSecretFile returns the secret in path without surrounding white space. It
// refuses a file that its group or others may read or write, one that is not a
// regular file, and one that holds more than one line. A missing file is
// fs.ErrNotExist.
func ReadSecretFile(path string) (string, error) {
	b, err := readSecret(path)
	if err != nil {
		return "", err
	}
	secret := strings.TrimSpace(string(b))
	if secret == "" || strings.ContainsAny(secret, " \t\r\n") {
		return "", notOneLine(path)
	}
	return secret, nil
}

func notOneLine(path string) error {
	return entropy.Errorf(entropy.CodeInvalid, "%s must contain one secret on one line", path).WithHint("write only the secret to the file")
}

// readSecret reads a file that only its owner may read.
func readSecret(path string) ([]byte, error) {
	// Open in nonblocking mode, so that a named pipe causes an error instead of a hang.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("read secret: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("read secret: %w", err)
	}
	if err := checkSecretFile(path, info); err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, maxSecretFile+1))
	if err != nil {
		return nil, fmt.Errorf("read secret: %w", err)
	}
	if len(b) > maxSecretFile {
		return nil, notOneLine(path)
	}
	text, err := textfile.NewReader(bytes.NewReader(b), textfile.Options{}) // editors may add a byte order mark or save as UTF-16
	if err != nil {
		return nil, notOneLine(path)
	}
	if b, err = io.ReadAll(text); err != nil {
		return nil, notOneLine(path)
	}
	return b, nil
}

func checkSecretFile(path string, info fs.FileInfo) error {
	if !info.Mode().IsRegular() {
		return entropy.Errorf(entropy.CodeInvalid, "%s is not a regular file", path).WithHint("give the path of the file that contains the secret")
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 && runtime.GOOS != "windows" { // there, access lists protect the user's profile
		return entropy.Errorf(entropy.CodeForbidden, "%s has mode %04o, which lets other users access the secret", path, mode).
			WithHint("chmod 600 %s, and replace the secret if others could read it", path)
	}
	return nil
}

// LoadOrCreateWorkerKey returns the named worker's credential from path, generating it if the file is missing.
// Concurrent processes get the same key. It fails if the key belongs to a worker with a different name.
func LoadOrCreateWorkerKey(path string, name entropy.WorkerID) (secret string, err error) {
	if err := core.ValidateID("worker name", string(name)); err != nil {
		return "", err
	}
	secret, err = ReadSecretFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		fresh, kerr := NewWorkerKey(name)
		if kerr != nil {
			return "", kerr
		}
		if err = createSecretFile(path, fresh); err == nil {
			return fresh, nil
		}
		if errors.Is(err, fs.ErrExist) {
			secret, err = ReadSecretFile(path)
		}
	}
	if err != nil {
		return "", err
	}
	return secret, checkWorkerKey(path, secret, name)
}

func checkWorkerKey(path, secret string, name entropy.WorkerID) error {
	c, err := Parse(secret)
	if err != nil || c.Role != core.RoleWorker {
		return entropy.Errorf(entropy.CodeInvalid, "%s does not contain a worker key", path).
			WithHint("restore it from a backup; without it the worker must join under a new name")
	}
	if c.ID != string(name) {
		return entropy.Errorf(entropy.CodeConflict, "%s is the key of worker %q, not of %q", path, c.ID, name).
			WithHint("start with --name %s; or, to join as %s with a token, first run: entropy worker reset-identity --data %s", c.ID, name, filepath.Dir(path))
	}
	return nil
}
