package jobenv

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

// Mount points in a container.
const (
	ContainerTemp = "/entropy/tmp"
	containerHome = "/entropy/home"
)

const (
	containerRoot = "0:0"
	keepGroups    = "keep-groups" // podman's --group-add for the groups of its own process; it excludes all others
)

// Contain applies the environment to a container, except where the operator's arguments or c.Env decide otherwise.
// It writes the container's user database to dir, which only the worker may modify. It calls image only if the
// container's user may need a name.
func (e *Environment) Contain(c *container.Run, rt *container.Runtime, dir string, image func() Image) error {
	l, defaults := &e.Limits, readDefaults(rt)
	c.Flags = slices.Concat(e.accessFlags(rt), rt.Limit(l.Memory, int64(l.CPU), int64(l.Processes)), e.rlimitFlags(rt, defaults.ulimits))
	if size := e.sharedMemory(); size > 0 && needsShmSize(rt, defaults.ipc) {
		c.Flags = append(c.Flags, fmt.Sprint("--shm-size=", size))
	}
	if e.Account.UID != 0 {
		c.User = e.Account.String()
	}
	if rt.SetsUser() || cmp.Or(c.User, rt.User) == containerRoot {
		return nil // the image names that user, and has its home directory
	}
	return e.addAccount(c, rt, dir, image())
}

// needsShmSize reports whether a container has its own /dev/shm, whose size the operator has not set.
func needsShmSize(rt *container.Runtime, defaultIPC string) bool {
	private := slices.Contains([]string{"", "private", "shareable"}, cmp.Or(lastArgument(rt, "--ipc"), defaultIPC))
	return private && len(arguments(rt, "--shm-size", "--pod")) == 0 && !mounts(rt, "/dev/shm")
}

// addAccount gives the container's user a name and a home directory, unless the image does.
func (e *Environment) addAccount(c *container.Run, rt *container.Runtime, dir string, image Image) error {
	a := e.Account
	if a.UID == 0 {
		a.UID, a.GID = os.Geteuid(), os.Getegid()
	}
	if runas.Entry(string(image.Users[0]), 2, strconv.Itoa(a.UID)) != nil && !e.ManagedHome {
		return nil
	}
	if a.Home, a.Shell = ContainerTemp+"/"+workspace.TempHome, "/bin/sh"; e.ManagedHome {
		a.Home = containerHome
		c.Mounts = append(c.Mounts, container.Mount{Source: e.Account.Home, Target: a.Home})
	}
	a.Home = cmp.Or(image.Home, a.Home) // it may hold packages or models
	for _, v := range Login(&a) {
		if !slices.ContainsFunc(c.Env, func(own container.Variable) bool { return own.Name == v.Name }) {
			c.Env = append(c.Env, v)
		}
	}
	for i, entry := range userdb.Entries(&a) {
		target := userdb.Files[i]
		if mounts(rt, target) || mounts(rt, "/etc") || c.Workdir == "/etc" {
			continue
		}
		source := filepath.Join(dir, filepath.Base(target))
		if err := cmp.Or(os.WriteFile(source, append(userdb.WithFinalNewline(image.Users[i]), entry...), 0o644), os.Chmod(source, 0o644)); err != nil {
			return fmt.Errorf("write the container's %s: %w", target, err)
		}
		c.Mounts = append(c.Mounts, container.Mount{Source: source, Target: target, ReadOnly: true})
	}
	return nil
}

// accessFlags returns the flags for the job's devices and supplementary groups.
func (e *Environment) accessFlags(rt *container.Runtime) []string {
	if e.Account.UID == 0 || slices.Contains(arguments(rt, "--group-add"), keepGroups) {
		return e.Devices.Flags
	}
	flags := slices.DeleteFunc(slices.Clone(e.Devices.Flags), func(flag string) bool { return flag == "--group-add="+keepGroups })
	for _, group := range e.Account.Groups {
		if flag := "--group-add=" + strconv.Itoa(group); !slices.Contains(flags, flag) {
			flags = append(flags, flag)
		}
	}
	return flags
}

// rlimits returns the limits to set on a container, by name. It includes an inherited limit only if that is
// infinite, because any other value might be below the runtime's default.
func (e *Environment) rlimits(rt *container.Runtime) map[string]unix.Rlimit {
	limits := map[string]unix.Rlimit{}
	size := uint64(e.Limits.FileSize)
	rootlessDaemon := rt.Kind != container.Podman && rt.User == containerRoot && os.Geteuid() != 0 // it cannot raise limits
	if len(e.Rlimits) > 0 && !rootlessDaemon {
		for name, resource := range map[string]int{"memlock": unix.RLIMIT_MEMLOCK, "stack": unix.RLIMIT_STACK} {
			if l := e.Rlimits[resource]; l.Cur == unix.RLIM_INFINITY {
				limits[name] = l
			}
		}
		if e.Limits.Tame {
			limits["core"] = unix.Rlimit{Max: e.Rlimits[unix.RLIMIT_CORE].Max}
		}
		size = min(size, e.Rlimits[unix.RLIMIT_FSIZE].Max)
	}
	if size > 0 {
		limits["fsize"] = unix.Rlimit{Cur: size, Max: size}
	}
	return limits
}

// rlimitFlags returns the --ulimit flags. Any such flag makes podman drop all its defaults, so they are repeated.
func (e *Environment) rlimitFlags(rt *container.Runtime, defaults []string) (flags []string) {
	format := func(name string, l unix.Rlimit) string {
		return fmt.Sprintf("%s=%d:%d", name, int64(l.Cur), int64(l.Max)) // infinity becomes -1
	}
	var values []string // the first for each name applies
	for name, l := range e.rlimits(rt) {
		values = append(values, format(name, l))
	}
	operator := arguments(rt, "--ulimit")
	if len(values) == 0 || slices.Contains(slices.Concat(operator, defaults), "host") {
		return nil
	}
	values = append(values, defaults...)
	if rt.Kind == container.Podman && len(e.Rlimits) > 0 { // without its built-in default, it may ask for more than it can get
		values = append(values, format("nproc", withinPIDs(e.Rlimits[unix.RLIMIT_NPROC])))
	}
	for _, value := range values {
		name, _, _ := strings.Cut(value, "=")
		if !slices.ContainsFunc(slices.Concat(operator, flags), func(v string) bool { return strings.Contains(v, name+"=") }) {
			flags = append(flags, "--ulimit="+value)
		}
	}
	slices.Sort(flags)
	return flags
}

// withinPIDs caps a process limit at the number of PIDs. Podman lowers its own limit to that, and cannot always raise it again.
func withinPIDs(l unix.Rlimit) unix.Rlimit {
	text, _ := os.ReadFile("/proc/sys/kernel/pid_max") // if this fails, so does the parsing
	if most, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
		l.Cur, l.Max = min(l.Cur, most), min(l.Max, most)
	}
	return l
}

// arguments returns the values that the operator has given to the named flags.
func arguments(rt *container.Runtime, names ...string) (values []string) {
	for i, arg := range rt.Args {
		name, value, joined := strings.Cut(arg, "=")
		if !joined && i+1 < len(rt.Args) {
			value = rt.Args[i+1]
		}
		if slices.Contains(names, name) {
			values = append(values, value)
		}
	}
	return values
}

// lastArgument returns the effective value of one of the operator's flags, or "".
func lastArgument(rt *container.Runtime, name string) string {
	if values := arguments(rt, name); len(values) > 0 {
		return values[len(values)-1]
	}
	return ""
}

// mounts reports whether the operator's arguments name a path, as a mount does. Runtimes reject two mounts at one path.
func mounts(rt *container.Runtime, path string) bool {
	fields := strings.FieldsFunc(strings.Join(rt.Args, ","), func(r rune) bool { return strings.ContainsRune(":,=", r) })
	return slices.Contains(fields, path) || slices.Contains(fields, path+"/")
}
