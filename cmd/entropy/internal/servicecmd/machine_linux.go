package servicecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// machine manages this machine's systemd services: system services for root, and user services for other accounts.
type machine struct {
	systemd.Manager
	app *cli.App
}

func newMachine(a *cli.App) (*machine, error) {
	if a.Global.Output != cli.OutputText {
		return nil, cli.Usagef("entropy service prints only text").WithHint("omit --output; scripts can get a token from: entropy token create --role join")
	}
	if !systemd.Booted() {
		return nil, errNoSystemd()
	}
	m := &machine{systemd.Own(a.Env), a}
	if _, err := os.Stat(m.UnitFile(systemd.Worker)); !m.User || err == nil {
		return m, nil
	}
	for _, name := range services {
		if u, err := (systemd.Manager{Env: a.Env}).Unit(name); err == nil && u.InUse() {
			return nil, entropy.Errorf(entropy.CodeConflict, "this machine has the system service %s", name).WithHint("repeat the command with sudo")
		}
	}
	return m, nil
}

// services are the services in the order in which they stop.
var services = []string{systemd.Worker, systemd.Standby, systemd.Control}

// service is a unit with its configured command.
type service struct {
	systemd.Unit
	command systemd.Command
	data    string
}

// has reports whether the service's data directory holds a file.
func (s service) has(name string) bool {
	_, err := os.Stat(filepath.Join(s.data, name))
	return s.data != "" && err == nil
}

func (m *machine) service(name string) (s service, err error) {
	if s.Unit, err = m.Unit(name); err != nil {
		return s, err
	}
	s.command, err = s.Command()
	s.data = s.command.Path("data")
	return s, err
}

// sudo returns command as the user must type it, with a sudo prefix where one is needed.
func (m *machine) sudo(command string) string {
	if m.User {
		return command
	}
	return "sudo " + command
}

func (m *machine) systemctl(ctx context.Context, args ...string) error {
	_, err := m.Run(ctx, "systemctl", args...)
	return err
}

func (m *machine) settingsFile(name string) string {
	return filepath.Join(m.ConfigDir(), "entropy", strings.TrimPrefix(name, "entropy-")+".env")
}

// setVariable changes a variable in a service's settings.
func (m *machine) setVariable(name, key, value string) error {
	file, err := filepath.EvalSymlinks(m.settingsFile(name))
	if err != nil {
		return err
	}
	fi, err := os.Stat(file)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return atomicfile.Write(file, []byte(systemd.SetVariable(string(text), key, value)), fi.Mode().Perm())
}

// setFlag gives a service a flag, and keeps its other options.
func (m *machine) setFlag(s service, flag, value string) error {
	old := s.command.Flag(flag)
	if old == value {
		return nil
	}
	others := strings.ReplaceAll(s.command.Env["OPTIONS"]+" ", "--"+flag+" "+old+" ", "")
	if err := m.setVariable(s.Name, "OPTIONS", strings.TrimSpace(others+"--"+flag+" "+value)); err != nil {
		return err
	}
	if c, err := s.Command(); err != nil || c.Flag(flag) == value {
		return err
	}
	return m.overridden(s, "--"+flag)
}

func (m *machine) overridden(s service, setting string) error {
	return entropy.Errorf(entropy.CodeConflict, "the settings of %s override %s", s.Name, setting).
		WithHint("remove the old value from OPTIONS in %s, or from the unit: %s", m.settingsFile(s.Name), m.Advice("systemctl", "cat", s.Name))
}

// restart starts a service with the current program and settings, and enables it if that succeeds.
func (m *machine) restart(ctx context.Context, s service) error {
	began, args := time.Now(), []string{"restart", s.Name}
	if s.Name == systemd.Worker && s.Active() && len(m.AwaitedMounts(ctx)) > 0 { // the worker already runs without these mounts
		args = append(args, "--job-mode=ignore-dependencies")
	}
	if err := m.systemctl(ctx, args...); err != nil {
		return m.failed(ctx, s, began, fmt.Errorf("%s did not start", s.Name))
	}
	return m.systemctl(ctx, "enable", "--force", s.Name)
}

// failed prints the end of the log of a service that failed to start, and returns err with a hint. If the service was
// not in use before this command, failed also stops and disables it.
func (m *machine) failed(ctx context.Context, s service, since time.Time, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	log, _ := m.Run(ctx, "journalctl", "--quiet", "--output=cat", "--lines=12", "--unit="+s.Name, fmt.Sprintf("--since=@%d", since.Unix())) // best effort
	fmt.Fprintln(m.app.Stderr, cli.PrintableLines(strings.TrimSpace(log)))
	if !s.InUse() {
		err = errors.Join(err, m.systemctl(ctx, "disable", "--now", s.Name))
	}
	message, hint := cli.Describe(err)
	return entropy.Errorf(entropy.CodeInternal, "%s", message).WithHint("%s", cmp.Or(hint,
		"fix the cause and repeat the command; the settings are in "+m.settingsFile(s.Name)+", and the log in: "+m.Advice("journalctl", "-e -u", s.Name)))
}

// noteOthers mentions the services that have data on this machine, but that the command did not start.
func (m *machine) noteOthers(names ...string) {
	for _, name := range names {
		s, err := m.service(name)
		if err != nil || !s.has(journalFile) {
			continue
		}
		if !s.InUse() {
			m.app.Notef("%s has data in %s, but is disabled; if the cluster needs it and no other machine runs a copy, run: %s",
				name, s.data, m.Advice("systemctl", "enable --now", name))
		} else if program, _ := os.Readlink("/proc/" + s.PID() + "/exe"); strings.HasSuffix(program, " (deleted)") {
			m.app.Notef("%s still runs the previous program; run: %s", name, m.Advice("systemctl", "restart", name))
		}
	}
}

// journalFile marks the data directory of a control plane or a standby.
const journalFile = "journal.db"

// await calls the given function until it succeeds, the service's process exits, or the wait times out.
func (m *machine) await(ctx context.Context, name string, done func(context.Context) error) error {
	const patience, interval = 2 * time.Minute, 250 * time.Millisecond
	started, err := m.Unit(name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		if err = done(ctx); err == nil || retry.Sleep(ctx, interval) != nil {
			return err
		}
		if _, gone := os.Stat("/proc/" + started.PID()); gone != nil {
			return fmt.Errorf("%s has stopped: %w", name, err)
		}
	}
}
