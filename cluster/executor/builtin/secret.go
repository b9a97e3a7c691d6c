package builtin

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/settings/vaultref"
)

// Secret is a reference to a secret. "env:NAME" refers to an environment variable of the executor. "file:/path" refers
// to a file's content without its final line ending. The reference itself is safe to show. The secret is read at each
// use, so it can be replaced without a restart. It never appears in an event or a log. In a control plane,
// "vault:NAME" refers to a secret that an admin has stored for the tenant "_cluster".
type Secret string

const maxSecret = 64 << 10 // largest secret file, in bytes

// Validate returns an error unless s has the form env:NAME, file:/path or vault:NAME. It does not read the secret.
func (s Secret) Validate() error {
	kind, name, _ := strings.Cut(string(s), ":")
	switch {
	case kind == "env" && name != "" && !strings.ContainsAny(name, "=\x00"):
		return nil
	case kind == "vault" && core.ValidateID("secret", vaultref.Name(string(s))) == nil:
		return nil
	case kind == "file" && filepath.IsAbs(name):
		return nil
	}
	// Do not include s in the error: the user may have given the secret itself by mistake.
	return errors.New("a secret must be a reference: env:NAME, file:/path or vault:NAME")
}

// Read returns the secret.
func (s Secret) Read() (string, error) {
	if err := s.Validate(); err != nil {
		return "", err
	}
	kind, name, _ := strings.Cut(string(s), ":")
	if kind == "vault" {
		return vaultref.Read(string(s))
	}
	if kind == "env" {
		v, ok := os.LookupEnv(name)
		if !ok || v == "" {
			return "", fmt.Errorf("the secret %s is not set", s)
		}
		return v, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return "", fmt.Errorf("the secret %s: %w", s, err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSecret+1))
	v := strings.TrimSuffix(strings.TrimSuffix(string(b), "\n"), "\r")
	switch {
	case err != nil:
		return "", fmt.Errorf("the secret %s: %w", s, err)
	case len(b) > maxSecret:
		return "", fmt.Errorf("the secret %s has more than %d bytes", s, maxSecret)
	case v == "":
		return "", fmt.Errorf("the secret %s is empty", s)
	}
	return v, nil
}

// Value is a setting that may hold a secret: Text, or Prefix followed by a secret,
// as in {"prefix": "Bearer ", "secret": "env:TOKEN"}.
type Value struct {
	Text   string `json:"text,omitempty"`
	Prefix string `json:"prefix,omitempty"`
	Secret Secret `json:"secret,omitempty"`
}

// Validate checks that v holds either text or a valid secret reference.
func (v Value) Validate() error {
	if v.Secret == "" {
		if v.Prefix != "" {
			return errors.New("prefix requires a secret")
		}
		return nil
	}
	if v.Text != "" {
		return errors.New("text and secret cannot be used together")
	}
	return v.Secret.Validate()
}

// Read returns the setting's full value. If the value includes a secret, Read also returns that secret on its own, so
// that the caller can redact it.
func (v Value) Read() (value, secret string, err error) {
	if v.Secret == "" {
		return v.Text, "", nil
	}
	secret, err = v.Secret.Read()
	return v.Prefix + secret, secret, err
}

// minSecret is the length of the shortest secret that is redacted. Shorter ones would match too much ordinary text.
const minSecret = 4

// Redact masks secrets in text before it is reported, because servers sometimes echo what they receive. It also masks
// a partial secret at either end, in case the text was truncated.
func Redact(text string, secrets ...string) string {
	const shown = "[secret]"
	for _, s := range secrets {
		if len(s) < minSecret {
			continue
		}
		text = strings.ReplaceAll(text, s, shown)
		for n := min(len(s)-1, len(text)); n >= minSecret; n-- {
			if strings.HasSuffix(text, s[:n]) {
				text = text[:len(text)-n] + shown
				break
			}
		}
		for n := min(len(s)-1, len(text)); n >= minSecret; n-- {
			if strings.HasPrefix(text, s[len(s)-n:]) {
				text = shown + text[n:]
				break
			}
		}
	}
	return text
}
