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

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
)

// account is the worker's own user, which jobs run as by default. It comes from the user database rather than the
// environment, which sudo, su and systemd each set differently.
type account struct{ name, home, shell string }

// accountTimeout is the timeout for a lookup in a network user database.
const accountTimeout = 10 * time.Second

// findAccount looks up this process's user in /etc/passwd, and then with getent, which also queries directory
// servers. For an unknown user, as in many containers, it falls back to the environment, and then to the UID.
func (c *children) findAccount() account {
	uid := strconv.Itoa(os.Geteuid())
	list, _ := os.ReadFile("/etc/passwd") // if this fails, getent is used
	a, known := parseAccount(string(list), uid)
	if getent, err := exec.LookPath("getent"); !known && err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), accountTimeout)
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

// fixShell replaces an unusable shell, such as a service account's nologin, because some programs run $SHELL.
func (a *account) fixShell() {
	if base := filepath.Base(a.shell); base == "nologin" || base == "false" || a.shell != "/bin/sh" && executable(a.shell) != nil {
		a.shell = "/bin/sh"
	}
}

// parseAccount finds a UID in text in passwd(5) format.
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

// workerVariables returns the variables that every process gets from the worker's environment, so that the operator
// controls them.
func workerVariables() []container.Variable {
	return slices.DeleteFunc([]container.Variable{
		{Name: "PATH", Value: firstText(os.Getenv("PATH"), DefaultPath)},
		{Name: "LANG", Value: os.Getenv("LANG")},
		{Name: "TZ", Value: firstText(os.Getenv("TZ"), localZone("/etc/localtime"))},
	}, func(v container.Variable) bool { return v.Value == "" })
}

// localZone returns the machine's time zone name, such as Europe/Berlin, from the symlink /etc/localtime.
// It returns "" if that is a regular file, which programs then read themselves.
func localZone(link string) string {
	if _, err := os.Stat(link); err != nil {
		return "UTC"
	}
	target, _ := os.Readlink(link) // empty if it is not a symlink
	_, zone, _ := strings.Cut(target, "zoneinfo/")
	return zone
}
