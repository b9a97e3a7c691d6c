package connect

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy/internal/host/systemd"
)

// ControlDir returns the data directory of the control plane or standby on this host: that of
// the account's service, or else [Finder.DataDir].
func (f *Finder) ControlDir() (string, error) {
	dir, err := f.serviceDir(systemd.Control, systemd.Standby)
	return cmp.Or(dir, f.DataDir()), err
}

// WorkerDir is like [Finder.ControlDir], for the worker.
func (f *Finder) WorkerDir() (string, error) {
	dir, err := f.serviceDir(systemd.Worker)
	return cmp.Or(dir, filepath.Join(f.DataDir(), "worker")), err
}

func (f *Finder) serviceDir(names ...string) (string, error) {
	if os.Geteuid() == 0 && filepath.IsAbs(f.Getenv("XDG_STATE_HOME")) { // root has overridden the system's data directory
		return "", nil
	}
	return systemd.Own(f.Getenv).DataDir(names...)
}

// BesideSystemService reports whether a non-root account has its own cluster in dir, such as "entropy up" creates,
// although this host also runs a control plane as a system service.
func (f *Finder) BesideSystemService(dir string) bool {
	if _, err := os.Stat(filepath.Join(dir, AdminTokenFile)); err != nil || os.Geteuid() == 0 {
		return false
	}
	u, err := systemd.Manager{Env: f.Getenv}.Unit(systemd.Control)
	return err == nil && u.InUse()
}

// ServiceAdvice returns a hint on how to connect to the cluster of this host's services, for an account that has no
// access yet. It returns "" if the host has no such service.
func (f *Finder) ServiceAdvice() string {
	const login = "log in with a token from entropy user add: entropy login https://HOST:7600"
	for _, m := range []systemd.Manager{{User: true, Env: f.Getenv}, {Env: f.Getenv}} {
		for _, name := range []string{systemd.Control, systemd.Standby, systemd.Worker} {
			switch u, err := m.Unit(name); {
			case err != nil || !u.InUse():
			case name == systemd.Worker:
				return "this host is a worker; check the control plane on its own host, or " + login
			case !u.Active():
				return "this host's service is not running; start it with: " + m.Advice("systemctl", "start", name)
			case name == systemd.Standby:
				return "this host runs a standby; use the address of the control plane that serves, and " + login
			default:
				return "this host's service " + name + " is running; check the address, or " + login
			}
		}
	}
	return ""
}
