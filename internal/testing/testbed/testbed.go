// Package testbed runs real processes for tests: control planes, workers and commands, on this
// machine's loopback or on hosts that each have their own network, /tmp and host name.
//
//	bed := testbed.New(t)
//	head, node := bed.AddHost("head"), bed.AddHost("node")
//	control := head.Control("")
//	node.Worker("w1", "--slots 2")
//	head.Sh("entropy submit --id long -- sleep 5")
//	node.Cut()
//	control.Kill()
//	control.Restart()
//	node.Heal()
//	head.Until("entropy wait long")
//
// A [Bed] has the same commands as a host, and runs them on this machine without root. [Start]
// runs one process without a bed. Everything ends with the test, and a failed test prints the end
// of each log. The package's TestMain must call leftovers.Run, which cleans up if the tests are killed.
package testbed

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
)

// Nobody is the UID of the unprivileged account "nobody", for [Shell.Account].
const Nobody = 65534

// Bed is the directory, the environment and the hosts of one test.
type Bed struct {
	*Shell            // runs commands on this machine
	TB     testing.TB // the test, which fails if a command fails and cleans up the processes
	Dir    string     // home and working directory of all commands; shared by the hosts
	Env    []string   // the environment of all commands; a later entry overrides an earlier one

	switches *Shell // the namespace of the network's bridges; nil without hosts
	hosts    int    // the number of hosts that AddHost has given an address
}

// New returns a bed with entropy on its PATH.
func New(t testing.TB) *Bed {
	t.Helper()
	dir, err := os.MkdirTemp("", "bed") // short, because the path of a socket has at most 108 bytes
	check(t, err)
	b := &Bed{TB: t, Dir: dir, Env: []string{
		"HOME=" + dir, "TMPDIR=" + dir, "PATH=" + dir + "/bin:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin",
		"GORACE=atexit_sleep_ms=0 log_path=" + dir + "/race", // a host cannot reach the test runner's race log
	}}
	b.Shell = &Shell{bed: b}
	b.Env = append(b.Env, leftovers.NoEngines...)
	t.Cleanup(func() {
		races, _ := filepath.Glob(dir + "/race.*") // the pattern is valid
		for _, file := range races {
			t.Errorf("a process had a data race:\n%s", b.Read(filepath.Base(file)))
		}
		leftovers.Sweep(dir)
	})
	check(t, os.Chmod(dir, 0o777))
	b.Install("entropy", program.Entropy(t))
	return b
}

// Install puts a program on the PATH, where every host and account can run it.
func (b *Bed) Install(name, file string) {
	b.TB.Helper()
	// Copy in a subprocess. If this process forked while it had the file open for writing, running the file could fail.
	const script = `mkdir -p -m 755 "${1%/*}" && install -m 755 "$0" "$1"`
	if out, err := exec.Command("sh", "-c", script, file, filepath.Join(b.Dir, "bin", name)).CombinedOutput(); err != nil {
		b.TB.Fatalf("install %s: %v: %s", file, err, out)
	}
}

// Copy copies the files of a directory into Dir. Simulated hosts have their own /tmp, so they cannot read the originals
// if the repository is checked out there.
func (b *Bed) Copy(dir string) {
	b.TB.Helper()
	check(b.TB, os.CopyFS(b.Dir, os.DirFS(dir)))
}

// Read returns the content of a file in Dir, or "" if there is none.
func (b *Bed) Read(name string) string {
	content, _ := os.ReadFile(filepath.Join(b.Dir, name))
	return string(content)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
