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
// It writes the container's user database to dir, which only the worker may modify. It calls imageUsers if it needs
// the image's own database.
func (e *Environment) Contain(c *container.Run, rt *container.Runtime, dir string, imageUsers func() Users) error {
	l := &e.Limits
	c.Flags = slices.Concat(e.accessFlags(rt), rt.Limit(l.Memory, int64(l.CPU), int64(l.Processes)), e.rlimitFlags(rt))
	if size := e.sharedMemory(); size > 0 && len(arguments(rt, "--shm-size", "--ipc", "--pod")) == 0 && !mounts(rt, "/dev/shm") {
		c.Flags = append(c.Flags, fmt.Sprint("--shm-size=", size))
	}
	if e.Account.UID != 0 {
		c.User = e.Account.String()
	}
	if rt.SetsUser() || cmp.Or(c.User, rt.User) == containerRoot {
		return nil // the image names that user, and has its home directory
	}
	return e.addAccount(c, rt, dir, imageUsers())
}

// addAccount gives the container's user a name and a home directory, unless the image does.
func (e *Environment) addAccount(c *container.Run, rt *container.Runtime, dir string, image Users) error {
	a := e.Account
	if a.UID == 0 {
		a.UID, a.GID = os.Geteuid(), os.Getegid()
	}
	if runas.Entry(string(image[0]), 2, strconv.Itoa(a.UID)) != nil && !e.ManagedHome {
		return nil
	}
	if a.Home, a.Shell = ContainerTemp, "/bin/sh"; e.ManagedHome {
		a.Home = containerHome
		c.Mounts = append(c.Mounts, container.Mount{Source: e.Account.Home, Target: a.Home})
	}
	for _, v := range Login(&a) {
		if !slices.ContainsFunc(c.Env, func(own container.Variable) bool { return own.Name == v.Name }) {
			c.Env = append(c.Env, container.Variable(v))
		}
	}
	for i, entry := range userdb.Entries(&a) {
		target := userdb.Files[i]
		if mounts(rt, target) || mounts(rt, "/etc") || c.Workdir == "/etc" {
			continue
		}
		source := filepath.Join(dir, filepath.Base(target))
		if err := cmp.Or(os.WriteFile(source, append(userdb.Terminated(image[i]), entry...), 0o644), os.Chmod(source, 0o644)); err != nil {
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

// rlimitFlags returns the flags that give a container the rlimits of a process.
func (e *Environment) rlimitFlags(rt *container.Runtime) (flags []string) {
	if len(e.Rlimits) == 0 || rt.Kind != container.Podman && rt.User == containerRoot && os.Geteuid() != 0 {
		return nil // a rootless daemon refuses limits above its own, which are unknown
	}
	files, core, size := e.Rlimits[unix.RLIMIT_NOFILE], e.Rlimits[unix.RLIMIT_CORE], e.Rlimits[unix.RLIMIT_FSIZE]
	files.Cur = files.Max // images expect more than a shell's 1024
	if e.Limits.Tame {
		core.Cur = 0
	}
	if most := min(uint64(e.Limits.FileSize), size.Max); most > 0 {
		size = unix.Rlimit{Cur: most, Max: most}
	}
	operator := arguments(rt, "--ulimit")
	for name, l := range map[string]unix.Rlimit{
		"nofile": files, "core": core, "fsize": size, "memlock": e.Rlimits[unix.RLIMIT_MEMLOCK], "stack": e.Rlimits[unix.RLIMIT_STACK],
		"nproc": withinPIDs(e.Rlimits[unix.RLIMIT_NPROC]), // with any --ulimit, podman ignores default_ulimits, and may ask for more than it can get
	} {
		if !slices.ContainsFunc(operator, func(v string) bool { return v == "host" || strings.Contains(v, name+"=") }) {
			flags = append(flags, fmt.Sprintf("--ulimit=%s=%d:%d", name, int64(l.Cur), int64(l.Max))) // infinity becomes -1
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

// mounts reports whether the operator's arguments name a path, as a mount does. Runtimes reject two mounts at one path.
func mounts(rt *container.Runtime, path string) bool {
	fields := strings.FieldsFunc(strings.Join(rt.Args, ","), func(r rune) bool { return strings.ContainsRune(":,=", r) })
	return slices.Contains(fields, path) || slices.Contains(fields, path+"/")
}
