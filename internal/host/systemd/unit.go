// Package systemd finds out how Entropy's services on this host are configured, and reports
// readiness to the service manager. Root sees the system's services, and other accounts their own.
package systemd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// The names of the services.
const (
	Control = "entropy-control"
	Standby = "entropy-standby"
	Worker  = "entropy-worker"
)

// queryTimeout bounds the wait for a service manager that does not answer.
const queryTimeout = 30 * time.Second

// Booted reports whether systemd runs this host.
func Booted() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil
}

// Manager is the service manager of the system or of the calling account.
type Manager struct {
	User bool
	Env  func(string) string
}

// Own returns the manager that this process may control.
func Own(env func(string) string) Manager { return Manager{User: os.Geteuid() != 0, Env: env} }

// ConfigDir returns /etc, or the user's configuration directory for a user manager.
func (m Manager) ConfigDir() string {
	if !m.User {
		return "/etc"
	}
	return cmp.Or(m.Env("XDG_CONFIG_HOME"), filepath.Join(m.Env("HOME"), ".config"))
}

// UnitFile returns the path for a unit file that is installed locally, not by a package.
func (m Manager) UnitFile(name string) string {
	if m.User {
		return filepath.Join(m.ConfigDir(), "systemd/user", name+".service")
	}
	return "/etc/systemd/system/" + name + ".service"
}

// Advice returns a systemctl or journalctl command line as a user would type it.
func (m Manager) Advice(program string, args ...string) string {
	if m.User {
		return program + " --user " + strings.Join(args, " ")
	}
	return "sudo " + program + " " + strings.Join(args, " ")
}

// Run runs systemctl or journalctl, and returns its output.
func (m Manager) Run(ctx context.Context, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	if m.User { // --user needs XDG_RUNTIME_DIR, which su and cron do not set
		cmd.Args = append(cmd.Args, "--user")
		cmd.Env = append(cmd.Environ(), "XDG_RUNTIME_DIR="+cmp.Or(m.Env("XDG_RUNTIME_DIR"), "/run/user/"+strconv.Itoa(os.Geteuid())))
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}

// Unit is a service with its drop-ins applied.
type Unit struct {
	Name    string
	Manager Manager

	properties map[string][]string // nil if it is not installed
}

// Unit returns the current state of a service, which need not be installed.
func (m Manager) Unit(name string) (Unit, error) {
	u := Unit{Name: name, Manager: m}
	if !Booted() || !m.hasFile(name) {
		return u, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	out, err := m.Run(ctx, "systemctl", "show", name+".service",
		"--property=ActiveState,UnitFileState,NeedDaemonReload,MainPID,User,WorkingDirectory,ExecStart,Environment,EnvironmentFiles")
	u.properties = parseProperties(out)
	return u, err
}

// AwaitedMounts returns the units of the file systems that systemd is still trying to mount. The system-wide worker
// service waits for them before it starts. For a user's service manager it returns nil.
func (m Manager) AwaitedMounts(ctx context.Context) (units []string) {
	if m.User {
		return nil
	}
	out, _ := m.Run(ctx, "systemctl", "list-jobs", "--no-legend", "*.mount") // if systemctl fails, out is empty and no mounts are reported
	for line := range strings.Lines(out) {
		if fields := strings.Fields(line); len(fields) > 2 && fields[2] == "start" {
			units = append(units, fields[1])
		}
	}
	return units
}

// hasFile reports whether a unit file exists, which avoids calling systemctl on hosts without the service.
func (m Manager) hasFile(name string) bool {
	_, err := os.Stat(m.UnitFile(name))
	return err == nil || !m.User && Packaged(name)
}

// Packaged reports whether a package provides a system service.
func Packaged(name string) bool {
	_, err := os.Stat("/usr/lib/systemd/system/" + name + ".service")
	return err == nil
}

func parseProperties(text string) map[string][]string {
	properties := map[string][]string{}
	for line := range strings.Lines(text) {
		if key, value, _ := strings.Cut(strings.TrimSpace(line), "="); value != "" {
			properties[key] = append(properties[key], value)
		}
	}
	return properties
}

func (u Unit) property(name string) string { return cmp.Or(u.properties[name]...) }

// Installed reports whether the service exists and is not masked.
func (u Unit) Installed() bool { return u.property("ExecStart") != "" }

// Active reports whether the service has started and still runs.
func (u Unit) Active() bool { return u.property("ActiveState") == "active" }

// InUse reports whether the service is running, is trying to start, or is enabled at boot.
func (u Unit) InUse() bool {
	return strings.HasPrefix(u.property("ActiveState"), "activ") || strings.HasPrefix(u.property("UnitFileState"), "enabled")
}

// PID returns the ID of the service's main process, or "0".
func (u Unit) PID() string { return cmp.Or(u.property("MainPID"), "0") }

// Account returns the service's User=, or "" if it runs under the service manager's account.
func (u Unit) Account() string { return u.property("User") }
