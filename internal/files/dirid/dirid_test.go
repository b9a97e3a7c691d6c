package dirid

import (
	"errors"
	"os"
	"testing"

	"github.com/entropy-fabric/entropy"
)

func TestSame(t *testing.T) {
	here := entropy.Directory{Inode: 7, Device: 1, BootID: "a", Host: "h", Born: 5}
	for name, c := range map[string]struct {
		there entropy.Directory
		same  bool
	}{
		"this host":                   {here, true},
		"after a reboot":              {entropy.Directory{Inode: 7, Device: 2, BootID: "b", Host: "h", Born: 5}, true},
		"a container's bind mount":    {entropy.Directory{Inode: 7, Device: 1, BootID: "a", Host: "c", Born: 5}, true},
		"a client of this host's NFS": {entropy.Directory{Inode: 7, Device: 9, BootID: "b", Host: "i", Network: true}, true},
		"a clone of this machine":     {entropy.Directory{Inode: 7, Device: 1, BootID: "b", Host: "i", Born: 5}, false},
		"an overlay or a snapshot":    {entropy.Directory{Inode: 7, Device: 2, BootID: "a", Host: "h", Born: 5}, false},
		"made again, with its inode":  {entropy.Directory{Inode: 7, Device: 1, BootID: "a", Host: "h", Born: 6}, false},
		"another directory on NFS":    {entropy.Directory{Inode: 8, Network: true}, false},
	} {
		if Same(&here, &c.there) != c.same || Same(&c.there, &here) != c.same {
			t.Errorf("%s: want %t", name, c.same)
		}
	}
}

func TestReplaces(t *testing.T) {
	top := t.TempDir()
	create := func() *entropy.Directory {
		err := os.MkdirAll(top+"/repo/scripts", 0o700)
		d, derr := Of(top + "/repo/scripts")
		if err := errors.Join(err, derr); err != nil {
			t.Fatal(err)
		}
		return &d
	}
	old := create()
	above := Parents(old)
	if err := os.Rename(top+"/repo", top+"/old"); err != nil {
		t.Fatal(err)
	}
	here := create()
	if Same(old, here) || !Replaces(here, old, above) {
		t.Error("a directory that was replaced with its parent is not recognized")
	}
	clone := *old
	clone.BootID, clone.Host = "other", "other"
	if Replaces(here, &clone, above) || Replaces(here, old, "") || Replaces(here, old, "1:1 x") {
		t.Error("an unrelated directory is taken for the replacement")
	}
}
