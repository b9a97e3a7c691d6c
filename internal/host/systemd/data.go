package systemd

import (
	"os"

	"github.com/entropy-fabric/entropy"
)

// MarkerVariable is an environment variable that the control plane's unit sets to the path of a marker file outside the
// data directory. The file exists once the service has served a cluster. If it exists and the data directory is empty,
// the data has gone missing, and this is not a first start.
const MarkerVariable = "ENTROPY_CLUSTER_MARKER"

// DataDir returns the data directory of whichever named service is running or enabled on this host. If none is, it
// falls back to a disabled service whose directory still exists, and then to "". It returns an error rather than choose
// between two directories.
func (m Manager) DataDir(names ...string) (string, error) {
	var units []Unit
	for _, name := range names {
		u, err := m.Unit(name)
		if err != nil {
			return "", ambiguous("cannot read the settings of %s: %v", name, err)
		}
		units = append(units, u)
	}
	return dataDirOf(units)
}

func dataDirOf(units []Unit) (string, error) {
	var used, left []string
	for _, u := range units {
		if !u.Installed() {
			continue
		}
		dir, err := u.dataDir()
		if err != nil {
			return "", err
		}
		if u.InUse() {
			used = append(used, dir)
		} else if _, err := os.Stat(dir); err == nil {
			left = append(left, dir)
		}
	}
	if len(used) == 0 {
		used = left
	}
	switch {
	case len(used) == 0:
		return "", nil
	case len(used) > 1 && used[0] != used[1]:
		return "", ambiguous("this host has services with data in both %s and %s", used[0], used[1])
	}
	return used[0], nil
}

func (u Unit) dataDir() (string, error) {
	c, err := u.Command()
	if err != nil {
		return "", ambiguous("cannot read the settings of %s: %v", u.Name, err)
	}
	next, now := c.Path("data"), CommandOf(u.PID()).Path("data")
	switch {
	case now == "" && u.property("NeedDaemonReload") == "yes":
		return "", ambiguous("the unit %s was edited, but not reloaded with %s", u.Name, u.Manager.Advice("systemctl", "daemon-reload"))
	case next == "":
		return "", ambiguous("the command of %s names no data directory", u.Name)
	case now != "" && now != next:
		return "", ambiguous("%s runs with its data in %s, but will use %s after a restart", u.Name, now, next)
	}
	return next, nil
}

func ambiguous(format string, args ...any) error {
	return entropy.Errorf(entropy.CodeConflict, format, args...).WithHint("name the directory with --data")
}

// UnitOf returns the service that is configured with a data directory.
func (m Manager) UnitOf(dir string) (Unit, bool) {
	for _, name := range []string{Control, Standby, Worker} {
		u, err := m.Unit(name)
		if err != nil || !u.Installed() {
			continue
		}
		if c, err := u.Command(); err == nil && sameDir(c.Path("data"), dir) {
			return u, true
		}
	}
	return Unit{}, false
}

func sameDir(a, b string) bool {
	x, _ := os.Stat(a) // SameFile returns false if a Stat failed
	y, _ := os.Stat(b)
	return a != "" && a == b || os.SameFile(x, y)
}
