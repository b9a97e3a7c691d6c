package snapshot

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// readBlobs reads a snapshot's blobs, and verifies them as the control plane does.
func readBlobs(s *Snapshot) error {
	_, blobs, err := s.Tree()
	for i := 0; i < len(blobs) && err == nil; i++ {
		err = blobs[i].with(func(r io.ReadSeeker) error {
			content, err := io.ReadAll(r)
			if tree.Sum(content) != blobs[i].SHA256 || int64(len(content)) != blobs[i].Size {
				return changed(blobs[i].Local)
			}
			return err
		})
	}
	return err
}

func TestFileThatChangesDuringTheUpload(t *testing.T) {
	for _, old := range []string{"packed", strings.Repeat("x", tree.LargeFile)} {
		for name, c := range map[string]struct {
			beforeHash, afterHash, want string // want is "" for a refusal
			input                       bool
		}{
			"grows early":     {beforeHash: old + "1", want: old + "1"},
			"grows late":      {afterHash: old + "1", want: old},
			"keeps growing":   {beforeHash: old + "1", afterHash: old + "12", want: old + "1"},
			"rewritten early": {beforeHash: "new " + old, want: "new " + old},
			"truncated early": {beforeHash: "1", want: "1"},
			"rewritten late":  {afterHash: "new " + old},
			"truncated late":  {afterHash: "1"},
			"an input, early": {beforeHash: old + "1", input: true},
			"an input, late":  {afterHash: old + "1", input: true},
		} {
			dir := t.TempDir()
			set := func(content string) {
				if content != "" {
					write(t, dir, map[string]string{"log": content})
				}
			}
			write(t, dir, map[string]string{"log": old, "other": "file"})
			s, err := list(t.Context(), dir, Options{}, !c.input)
			if err != nil {
				t.Fatal(err)
			}
			s.held.Store(maxHeld) // so that the upload reads the files again
			set(c.beforeHash)
			if err = s.Hash(t.Context()); err == nil {
				set(c.afterHash)
				err = readBlobs(s)
			}
			noted := slices.ContainsFunc(s.GrowthNotes(), func(note string) bool { return strings.Contains(note, ": log (") })
			switch e := s.Entries()[0]; {
			case c.want == "" && (err == nil || !strings.Contains(err.Error(), "log changed during the upload")):
				t.Errorf("%s, %d bytes: got %v, want a refusal", name, len(old), err)
			case c.want != "" && (err != nil || e.SHA256 != tree.Sum([]byte(c.want)) || e.Size != int64(len(c.want)) || !noted):
				t.Errorf("%s, %d bytes: %+v, %v, notes %q", name, len(old), e, err, s.GrowthNotes())
			}
		}
	}
}
