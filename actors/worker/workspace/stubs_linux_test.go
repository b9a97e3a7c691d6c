package workspace

import (
	"cmp"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// A data directory that was moved with rsync -a has lost its extended attributes. Its stubs would read as zeros.
func TestACopiedLayerGetsNewStubs(t *testing.T) {
	testenv.Root(t, "set the attributes of overlayfs")
	if !CanMount() {
		t.Skip("it needs CAP_SYS_ADMIN")
	}
	first, moved := Layer(t.TempDir()), Layer(t.TempDir())
	var m tree.Manifest
	m.AddInputs([]entropy.Input{{Path: "a", SHA256: tree.Sum([]byte("x")), Size: 1}})
	err := cmp.Or(os.MkdirAll(first.Files(), 0o700), os.WriteFile(first.Files()+"/a", []byte("x"), 0o600), os.WriteFile(first.ManifestFile(), m.Encode(), 0o600))
	_, stubErr := first.lowers(false, true)
	if err := cmp.Or(err, stubErr, os.CopyFS(string(moved), os.DirFS(string(first)))); err != nil {
		t.Fatal(err)
	}
	dirs, err := moved.lowers(false, true)
	if err == nil {
		_, err = unix.Getxattr(string(moved)+dirs[0]+"/a", "trusted.overlay.metacopy", nil)
	}
	if err != nil {
		t.Errorf("the copy has no usable stub: %v", err)
	}
}
