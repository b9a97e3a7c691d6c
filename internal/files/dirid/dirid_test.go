package dirid

import (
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
