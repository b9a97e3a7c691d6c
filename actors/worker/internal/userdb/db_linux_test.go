package userdb

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

const hostUsers = "root:x:0:0::/root:/bin/sh\n"

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// onOwnHost runs a test in a new process that has private mounts, and its own /etc and /run.
func onOwnHost(t *testing.T, f func(db *DB)) {
	testenv.Root(t, "create mount namespaces")
	const inside = "ENTROPY_TEST_OWN_HOST"
	if os.Getenv(inside) == "" {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env, cmd.SysProcAttr = append(os.Environ(), inside+"=1"), &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	must(t, unix.Mount("test", "/etc", "tmpfs", 0, ""), unix.Mount("test", "/run", "tmpfs", 0, ""))
	must(t, os.WriteFile(Files[0], []byte(hostUsers), 0o644), os.WriteFile(Files[1], []byte("root:x:0:"), 0o644))
	db := New(t.TempDir())
	defer db.Close()
	f(db)
}

// start adds a job, and returns a function that reads files as the job does.
func start(t *testing.T, db *DB, job string, uid int) func(path string) string {
	namespace, err := db.Add(job, &runas.Account{UID: uid, GID: uid, Name: fmt.Sprint("u", uid), Home: "/h", Shell: "/bin/sh"}, 0)
	must(t, err)
	return func(path string) string {
		var content []byte
		must(t, db.onThread(func() error {
			return namespace.Within(func() error { content, _ = os.ReadFile(path); return nil })
		}))
		return string(content)
	}
}

func TestEntriesLastAsLongAsTheirJobs(t *testing.T) {
	onOwnHost(t, func(db *DB) {
		start(t, db, "ends", 1)
		start(t, db, "twin", 2)
		read := start(t, db, "stays", 2)
		other := New(t.TempDir())
		defer other.Close()
		start(t, other, "of another worker", 9)
		db.Remove("ends")
		db.Remove("twin")
		start(t, db, "next", 3)
		if got := read(Files[1]); got != "root:x:0:\nu3:x:3:\nu2:x:2:\n" {
			t.Errorf("the job's groups:\n%s", got)
		}
		if got, _ := os.ReadFile(Files[0]); string(got) != hostUsers {
			t.Errorf("the host's users:\n%s", got)
		}
	})
}

func TestRunningJobsFollowTheHostsUsers(t *testing.T) {
	onOwnHost(t, func(db *DB) {
		read, users := start(t, db, "a", 7), hostUsers
		for _, path := range []string{"/etc/passwd+", "/etc/passwd", "/etc/passwd+"} { // replaced as by useradd, or edited in place
			users += "ada:x:1000:1000::/home/ada:/bin/sh\n"
			must(t, os.WriteFile(path, []byte(users), 0o644), os.Rename(path, Files[0]))
			await.Until(t, "the job sees the new user and its own", func() bool { return read(Files[0]) == users+"u7:x:7:7::/h:/bin/sh\n" })
		}
	})
}

func TestDerivedNamespaceIsPrivateAndFollowsUsers(t *testing.T) {
	onOwnHost(t, func(db *DB) {
		read := start(t, db, "a", 7)
		derived, err := db.jobs["a"].in.fd.Derive(func(Namespace) error {
			return errors.Join(unix.Mount("test", "/run", "tmpfs", 0, ""), os.WriteFile("/run/own", []byte("x"), 0o644))
		})
		must(t, err)
		defer unix.Close(int(derived))
		threads := map[int]bool{}
		for range 10 {
			must(t, derived.Do(func() error { threads[unix.Gettid()] = true; return nil }))
		}
		if len(threads) != 1 {
			t.Errorf("consecutive calls used %d threads, want 1", len(threads))
		}
		if _, err := os.Stat("/run/own"); err == nil || read("/run/own") != "" {
			t.Error("the mount is not private")
		}
		const users = hostUsers + "ada:x:1000:1000::/home/ada:/bin/sh\n"
		must(t, os.WriteFile("/etc/passwd+", []byte(users), 0o644), os.Rename("/etc/passwd+", Files[0]))
		await.Until(t, "the job sees the new user and its own", func() bool {
			var content []byte
			must(t, derived.Do(func() (err error) { content, err = os.ReadFile(Files[0]); return err }))
			return string(content) == users+"u7:x:7:7::/h:/bin/sh\n"
		})
	})
}

func TestLaterMountsReachJobs(t *testing.T) {
	onOwnHost(t, func(db *DB) {
		mount := func(dir string) {
			must(t, os.Mkdir(dir, 0o755), unix.Mount("test", dir, "tmpfs", 0, ""), os.WriteFile(dir+"/file", []byte("x"), 0o644))
		}
		mount("/run/nscd")
		must(t, unix.Mount("", "/etc", "", unix.MS_SHARED, ""))
		running := start(t, db, "a", 1)
		mount("/etc/shared")
		mount("/run/private")
		if running("/etc/shared/file") == "" || start(t, db, "b", 2)("/run/private/file") == "" {
			t.Error("a mount is missing")
		}
		if running("/var/run/nscd/file") != "" {
			t.Error("the job can reach nscd")
		}
		if got, _ := os.ReadFile(Files[0]); strings.Contains(string(got), "u1") {
			t.Error("the job's mounts reached the host")
		}
	})
}

func TestSharedMountsNeedNoNewNamespace(t *testing.T) {
	onOwnHost(t, func(db *DB) {
		must(t, unix.Mount("", "/run", "", unix.MS_SHARED, ""))
		for i := range 20 {
			dir := fmt.Sprint("/run/", i)
			must(t, os.Mkdir(dir, 0o755), unix.Mount("test", dir, "tmpfs", 0, ""), os.WriteFile(dir+"/file", []byte("x"), 0o644))
			if start(t, db, dir, i+1)(dir+"/file") == "" {
				t.Fatalf("the job does not see %s", dir)
			}
		}
		if len(db.live) != 1 {
			t.Errorf("%d namespaces", len(db.live))
		}
	})
}

func TestSetupGroupHasAName(t *testing.T) {
	onOwnHost(t, func(db *DB) {
		_, err := db.Add("a", &runas.Account{UID: 1, GID: 1, Name: "u1"}, 99)
		must(t, err)
		if got := start(t, db, "b", 2)(Files[1]); !strings.Contains(got, "\nsetup99:x:99:\n") {
			t.Errorf("groups:\n%s", got)
		}
	})
}

func BenchmarkStart(b *testing.B) {
	testenv.Root(b, "create mount namespaces")
	db := New(b.TempDir())
	defer db.Close()
	runtime.LockOSThread()
	for b.Loop() {
		namespace, err := db.Add("a", &runas.Account{UID: 61184, GID: 61184, Name: "job61184"}, 0)
		must(b, err, namespace.Within(func() error { return nil }))
		db.Remove("a")
	}
}
