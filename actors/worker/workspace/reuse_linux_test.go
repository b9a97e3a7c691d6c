package workspace

import (
	"cmp"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
)

func setNoDump(dir *os.File) error {
	const noDump = 0x40
	flags, err := unix.IoctlGetUint32(int(dir.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	return unix.IoctlSetPointerInt(int(dir.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noDump))
}

func setAttribute(name, value string) func(*os.File) error {
	return func(dir *os.File) error { return unix.Fsetxattr(int(dir.Fd()), name, []byte(value), 0) }
}

// proves W-6: a job gets a directory of an earlier job only if that had the same owner and left no trace on it.
func TestReuseCarriesNothingOver(t *testing.T) {
	const readOnlyACL = "\x02\x00\x00\x00" + "\x01\x00\x04\x00\xff\xff\xff\xff" + "\x04\x00\x00\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"
	alice := Owner{Tenant: "alice"}
	for name, c := range map[string]struct {
		touch  func(*os.File) error
		next   Owner
		reused bool
	}{
		"same owner":         {reused: true},
		"other tenant":       {next: Owner{Tenant: "bob"}},
		"other account":      {next: Owner{Tenant: "alice", UID: 1000}},
		"borrowed user":      {next: Owner{Tenant: "alice", OwnUser: true}},
		"extended attribute": {touch: setAttribute("user.note", "x")},
		"default ACL":        {touch: setAttribute("system.posix_acl_default", readOnlyACL)},
		"inode flag":         {touch: setNoDump},
	} {
		for i, place := range []string{"workspace", "scratch", "artifacts", "temp"} {
			t.Run(name+"/"+place, func(t *testing.T) {
				r, err := OpenRoot(t.TempDir())
				if err != nil {
					t.Fatal(err)
				}
				defer r.ForgetTemp()
				first := makeAndOpen(t, r, "first", alice, i) // an open directory keeps its inode number
				if c.touch != nil {
					if err := c.touch(first); unsupported(err) {
						t.Skip(err)
					} else if err != nil {
						t.Fatal(err)
					}
				}
				if err := errors.Join(r.RemoveTemp("first"), r.Remove("first")); err != nil {
					t.Fatal(err)
				}
				a, _ := first.Stat()
				b, _ := makeAndOpen(t, r, "second", cmp.Or(c.next, alice), i).Stat()
				if os.SameFile(a, b) != c.reused {
					t.Errorf("reused is %t", !c.reused)
				}
			})
		}
	}
}

// makeAndOpen makes the directories of an assignment and opens one of them.
func makeAndOpen(t *testing.T, r *Root, id entropy.AssignmentID, owner Owner, i int) *os.File {
	t.Helper()
	d, err := r.MakeFor(id, owner)
	temp, tempErr := r.MakeTemp(id)
	f, openErr := os.Open([]string{d.Path(), d.Scratch(), d.Artifacts(), temp}[i])
	if err := errors.Join(err, tempErr, openErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}
