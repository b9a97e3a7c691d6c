// Package sealed encrypts the environment variables of jobs that have their submitter's shell environment.
//
// The values of one submission form one blob in the file store, which is kept, counted and deleted like an input. In the
// job's spec, each value is replaced by a reference to that blob. The names stay, so edits, retries and allowlists treat
// sealed variables like any others.
package sealed

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Erased is shown in place of a sealed value after the job's files have been deleted.
const Erased = "(erased)"

// prefix starts a reference. The blob's SHA-256 follows in hexadecimal, the form in which the journal finds all content in use.
const prefix = "sealed:"

// hashOf returns the hash of the blob that a value refers to, or "" if the value is not a reference.
func hashOf(value string) string {
	if hash, ok := strings.CutPrefix(value, prefix); ok && core.ValidSHA256(hash) {
		return hash
	}
	return ""
}

// Is reports whether a variable's value is a reference to a blob.
func Is(value string) bool { return hashOf(value) != "" }

// Hashes returns the hashes of the blobs that env refers to.
func Hashes(env map[string]string) (hashes []string) {
	for _, value := range env {
		if hash := hashOf(value); hash != "" && !slices.Contains(hashes, hash) {
			hashes = append(hashes, hash)
		}
	}
	return hashes
}

// Store reads blobs.
type Store interface {
	Open(sha256 string) (io.ReadSeekCloser, int64, error)
}

// Box seals and opens variables. It is safe for concurrent use. A nil Box leaves all variables as they are.
type Box struct {
	store    Store
	aead     cipher.AEAD
	nonceKey []byte
}

// NewBox returns a box. derive returns the cluster's 32-byte key for a purpose.
func NewBox(store Store, derive func(purpose string) []byte) (*Box, error) {
	block, err := aes.NewCipher(derive("variables"))
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCM(block)
	return &Box{store, aead, derive("variables/nonce")}, err
}

// Blob is the encrypted form of some variables.
type Blob struct {
	SHA256 string
	Data   []byte
}

// Seal returns env with references in place of its values, and the blob to store, which is nil if nothing was sealed.
// Equal variables give equal blobs, so that a repeated submission is still recognized.
//
// The variables that the control plane itself reads stay plain text. So do those for which plain returns true.
func (b *Box) Seal(env map[string]string, plain func(name, value string) bool) (map[string]string, *Blob) {
	params := (&entropy.JobSpec{Env: env}).ParamNames()
	values := maps.Clone(env)
	maps.DeleteFunc(values, func(name, value string) bool {
		own := strings.HasPrefix(name, "ENTROPY_") && name != jobs.EnvToken || name == "TRACEPARENT" || name == "TRACESTATE"
		return own || value == "" || Is(value) || slices.Contains(params, name) || plain(name, value)
	})
	if b == nil || len(values) == 0 {
		return env, nil
	}
	text, _ := json.Marshal(values) // strings always encode
	mac := hmac.New(sha256.New, b.nonceKey)
	mac.Write(text)
	nonce := mac.Sum(nil)[:b.aead.NonceSize()] // it repeats only if the text does
	data := b.aead.Seal(slices.Clone(nonce), nonce, text, nil)
	blob, env := &Blob{fmt.Sprintf("%x", sha256.Sum256(data)), data}, maps.Clone(env)
	for name := range values {
		env[name] = prefix + blob.SHA256
	}
	return env, blob
}

// Open returns env with the values in place of the references. It does not modify env. If the values are missing or
// damaged, it fails with CodeInvalid.
func (b *Box) Open(env map[string]string) (map[string]string, error) {
	hashes := Hashes(env)
	if b == nil || len(hashes) == 0 {
		return env, nil
	}
	opened := maps.Clone(env)
	for _, hash := range hashes {
		values, err := b.read(hash)
		if err != nil {
			return nil, err
		}
		reference := prefix + hash
		for name, value := range env {
			if value == reference {
				if opened[name] = values[name]; opened[name] == "" {
					return nil, entropy.Errorf(entropy.CodeInvalid, "the variable %.64q refers to a sealed value that does not exist", name)
				}
			}
		}
	}
	return opened, nil
}

// Shown returns a job with the values of its sealed variables, in every version of its spec. They are [Erased] if erased
// is true, or if they cannot be read. It does not modify j, which may be nil.
func (b *Box) Shown(j *entropy.Job, erased bool) *entropy.Job {
	if j == nil || j.Spec.Here == nil && j.Spec.Batch == nil {
		return j
	}
	show := func(env *map[string]string) {
		if !erased {
			if opened, err := b.Open(*env); err == nil {
				*env = opened
				return
			}
		}
		*env = maps.Clone(*env)
		for name, value := range *env {
			if Is(value) {
				(*env)[name] = Erased
			}
		}
	}
	c := *j
	if show(&c.Spec.Env); c.Submitted != nil {
		c.Submitted, c.Edits = new(*c.Submitted), slices.Clone(c.Edits)
		show(&c.Submitted.Env)
		for i := range c.Edits {
			show(&c.Edits[i].Change.Set.Env)
		}
	}
	return &c
}

func (b *Box) read(hash string) (values map[string]string, err error) {
	unreadable := entropy.Errorf(entropy.CodeInvalid, "the job's variables cannot be decrypted: their file is missing or damaged, or seal.key has changed").
		WithHint("submit the job again from your shell")
	r, _, err := b.store.Open(hash)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil, unreadable // the same answer, so that it does not reveal which content is stored
	} else if err != nil {
		return nil, err
	}
	defer r.Close()
	const limit = 8 * jobs.MaxCommandSize // JSON escapes take up to six bytes
	data, err := io.ReadAll(io.LimitReader(r, limit))
	if err != nil {
		return nil, err
	}
	n := b.aead.NonceSize()
	if len(data) < n {
		return nil, unreadable
	}
	text, err := b.aead.Open(nil, data[:n], data[n:], nil)
	if err != nil {
		return nil, unreadable
	}
	err = json.Unmarshal(text, &values)
	return values, err
}

// placeholder matches the named placeholders of [jobs.JobSpec.FillFor]. Its group is the name, which is empty for a line.
var placeholder = lazyregexp.New(`\{([\pL\pN_]*)(?:\.stem)?\}`)

// Template describes the placeholders of an array. A variable that contains one must stay plain text.
type Template struct {
	Literal string   // the value of [jobs.EnvLiteral]
	Replace string   // the unnamed placeholder, or "" if it is not replaced in variables
	Params  []string // nil if they are not known, so that any name counts
}

// Fills reports whether a member may get its own value of a variable.
func (t *Template) Fills(name, value string) bool {
	found := t.Replace != "" && strings.Contains(value, t.Replace)
	if strings.Contains(value, "{") { // most values have none, and the pattern is far slower
		for _, m := range placeholder().FindAllStringSubmatch(value, -1) {
			found = found || m[0] != "{}" && (t.Params == nil || m[1] == "" || slices.Contains(t.Params, m[1]))
		}
	}
	return found && !slices.Contains(strings.Fields(t.Literal), name)
}
