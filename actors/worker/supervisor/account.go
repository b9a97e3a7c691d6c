package supervisor

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
)

// account is who jobs run as unless their worker changes that, as the machine's user
// database has it. That is the user of the worker, whatever the worker's environment says: sudo, su and systemd
// leave there what they like.
type account struct{ name, home, shell string }

// accountPatience bounds the question to a user database on the network.
const accountPatience = 10 * time.Second

// findAccount looks up the user of this process: in the machine's own list, then by
// getent, which asks a directory server too. A user whom nobody knows, as in many
// containers, is named as the worker's environment names it, or by number.
func (c *children) findAccount() account {
	uid := strconv.Itoa(os.Geteuid())
	list, _ := os.ReadFile("/etc/passwd") // without it getent has the word
	a, known := parseAccount(string(list), uid)
	if getent, err := exec.LookPath("getent"); !known && err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), accountPatience)
		defer cancel()
		if out, err := c.output(ctx, []string{getent, "passwd", uid}); err == nil {
			a, known = parseAccount(out.Stdout, uid)
		}
	}
	if !known {
		a = account{name: firstText(os.Getenv("USER"), uid), home: os.Getenv("HOME"), shell: os.Getenv("SHELL")}
	}
	a.fixShell()
	return a
}

// fixShell replaces a shell that is none. Those of service accounts only say no; programs
// that use $SHELL need one.
func (a *account) fixShell() {
	if base := filepath.Base(a.shell); base == "nologin" || base == "false" || a.shell != "/bin/sh" && executable(a.shell) != nil {
		a.shell = "/bin/sh"
	}
}

// parseAccount finds a user in lines of the form of passwd(5).
func parseAccount(list, uid string) (account, bool) {
	f := runas.Entry(list, 2, uid)
	if f == nil {
		return account{}, false
	}
	return account{name: f[0], home: f[5], shell: f[6]}, true
}

func firstText(values ...string) string {
	i := slices.IndexFunc(values, func(s string) bool { return s != "" })
	if i < 0 {
		return ""
	}
	return values[i]
}

type variable struct{ name, value string }

// login is what every run finds in its environment without having asked for it, as
// a login gives it. PATH, LANG and TZ are the operator's to choose, in the worker's
// environment.
func (a *account) login() []variable { return a.loginAt(localZone("/etc/localtime")) }

// loginAt is login for a machine whose time zone is known.
func (a *account) loginAt(zone string) []variable {
	vars := []variable{{"PATH", firstText(os.Getenv("PATH"), DefaultPath)}, {"USER", a.name}, {"LOGNAME", a.name}, {"SHELL", a.shell}}
	for _, v := range []variable{{"LANG", os.Getenv("LANG")}, {"TZ", firstText(os.Getenv("TZ"), zone)}} {
		if v.value != "" {
			vars = append(vars, v)
		}
	}
	return vars
}

// localZone returns the name of the machine's time zone, as in Europe/Berlin. Link
// is /etc/localtime. It returns "" where that is no link: a program finds it itself.
func localZone(link string) string {
	if _, err := os.Stat(link); err != nil {
		return "UTC"
	}
	target, _ := os.Readlink(link) // no link, no name
	_, zone, _ := strings.Cut(target, "zoneinfo/")
	return zone
}
