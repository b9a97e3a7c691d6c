package auth

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// SecretText returns what a job finds of a secret: its bytes without the line ends behind
// them, as the shell's $(cat FILE) leaves them out. CodeInvalid, CodeTooLarge.
func SecretText(b []byte) ([]byte, error) {
	b = bytes.TrimRight(b, "\r\n")
	switch {
	case len(b) == 0:
		return nil, core.Errorf(core.CodeInvalid, "the secret is empty")
	case len(b) > jobs.MaxSecret:
		return nil, core.Errorf(core.CodeTooLarge, "the secret is larger than the %d bytes that an environment variable can hold", jobs.MaxSecret).
			WithHint("store it in a file on the worker, and pass the file's path to the job with --env")
	case bytes.IndexByte(b, 0) >= 0:
		return nil, core.Errorf(core.CodeInvalid, "the secret contains a NUL byte, which an environment variable cannot hold").
			WithHint("encode it first, for example with base64")
	}
	return b, nil
}

// KindSecret is the entity kind of secrets. The ID of one is TENANT/NAME.
const KindSecret = "secret"

// The types of a secret's events.
const (
	SecretSet     = "secret.set"
	SecretRemoved = "secret.removed"
)

// SecretSchema is the schema number of the events written now.
const SecretSchema = 1

// Secret is what the journal has of a secret that the control plane keeps: who set it, and
// which file holds it sealed. It implements [core.Document].
type Secret struct {
	Tenant  string    `json:"tenant"`
	Name    string    `json:"name"`
	Version uint64    `json:"version"`
	File    string    `json:"file,omitempty"` // "" when there is no value any more
	SetBy   string    `json:"set_by"`         // Principal.String
	SetAt   time.Time `json:"set_at"`
}

// secretAttrs is what a secret's events carry.
type secretAttrs struct {
	Tenant    string `json:"tenant"`
	Name      string `json:"name"`
	File      string `json:"file,omitempty"`
	Principal string `json:"principal"`
}

// Set returns the change by which a file holds the secret; "" removes it. S is left as it is.
func (s *Secret) Set(file, principal string, now time.Time) (core.Change, error) {
	attrs, err := json.Marshal(secretAttrs{s.Tenant, s.Name, file, principal})
	if err != nil {
		return core.Change{}, fmt.Errorf("encode secret: %w", err)
	}
	e := core.Event{ID: core.NewID(), TS: now.UTC().Truncate(time.Millisecond), Type: SecretSet,
		Source: core.Source{System: plain.System}, Attrs: attrs, Schema: SecretSchema}
	if file == "" {
		e.Type = SecretRemoved
	}
	id, version := s.Entity()
	next := *s
	if err := next.Apply(e); err != nil {
		return core.Change{}, err
	}
	return core.Change{Entity: id, Expected: version, Events: []core.Event{e}, Before: s, State: &next}, nil
}

// Entity implements [core.Document].
func (s *Secret) Entity() (id string, version uint64) {
	return core.Entity(KindSecret, s.Tenant+"/"+s.Name), s.Version
}

// Apply makes s the secret after e. On an error s is as it was.
func (s *Secret) Apply(e core.Event) error {
	var a secretAttrs
	if err := json.Unmarshal(e.Attrs, &a); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	if e.Type != SecretSet && e.Type != SecretRemoved || (a.File == "") != (e.Type == SecretRemoved) {
		return fmt.Errorf("secret %s/%s: event %s does not belong to it", s.Tenant, s.Name, e.Type)
	}
	*s = Secret{Tenant: a.Tenant, Name: a.Name, Version: s.Version + 1, File: a.File, SetBy: a.Principal, SetAt: e.TS}
	return nil
}

// SecretInfo is a secret as lists show it: everything but its value.
type SecretInfo struct {
	Tenant string    `json:"tenant"`
	Name   string    `json:"name"`
	SetBy  string    `json:"set_by"`
	SetAt  time.Time `json:"set_at"`
}

// SecretList is a list of secrets, by tenant and name.
type SecretList struct {
	Secrets []SecretInfo `json:"secrets"`
}

// SecretValue gives a secret its value.
type SecretValue struct {
	Tenant string `json:"tenant,omitempty"` // "" means the caller's own, or "default" where they have none
	Value  []byte `json:"value"`            // see SecretText
}

// SecretValues are the values of a job's secrets, by variable.
type SecretValues struct {
	Values map[string][]byte `json:"values"`
}
