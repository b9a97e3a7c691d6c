package sealed

import (
	"bytes"
	"crypto/sha256"
	"io"
	"maps"
	"testing"

	"github.com/entropy-fabric/entropy"
)

type store map[string][]byte

type reader struct{ *bytes.Reader }

func (reader) Close() error { return nil }

func (s store) Open(hash string) (io.ReadSeekCloser, int64, error) {
	if s[hash] == nil {
		return nil, 0, entropy.Errorf(entropy.CodeNotFound, "not stored")
	}
	return reader{bytes.NewReader(s[hash])}, int64(len(s[hash])), nil
}

func boxOf(t *testing.T, s store, cluster string) *Box {
	b, err := NewBox(s, func(purpose string) []byte { return new(sha256.Sum256([]byte(cluster + purpose)))[:] })
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestSealAndOpen(t *testing.T) {
	s := store{}
	b := boxOf(t, s, "lab")
	env := map[string]string{"KEY": "topsecret{m}", "JSON": `{"a":"topsecret {n}"}`, "OUT": "run-{n}", "ENTROPY_TOKEN": "topsecret", "ENTROPY_LITERAL": "JSON"}
	template := Template{Literal: "JSON", Params: []string{"n"}}
	stored, blob := b.Seal(env, template.Fills)
	if again, _ := b.Seal(env, template.Fills); !maps.Equal(again, stored) {
		t.Error("equal variables were sealed differently")
	}
	if !Is(stored["KEY"]) || !Is(stored["JSON"]) || !Is(stored["ENTROPY_TOKEN"]) || stored["OUT"] != "run-{n}" || bytes.Contains(blob.Data, []byte("topsecret")) {
		t.Errorf("stored %v", stored)
	}
	_, missing := b.Open(stored)
	s[blob.SHA256] = blob.Data
	if opened, err := b.Open(stored); err != nil || !maps.Equal(opened, env) {
		t.Errorf("opened %v, %v", opened, err)
	}
	_, otherKey := boxOf(t, s, "other").Open(stored)
	_, otherName := b.Open(map[string]string{"OTHER": stored["KEY"]})
	s[blob.SHA256] = []byte("an input of another tenant")
	_, otherContent := b.Open(stored)
	for i, err := range []error{missing, otherKey, otherName, otherContent} {
		if entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("case %d: %v", i, err)
		}
	}
}
