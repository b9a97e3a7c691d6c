// Package ownpath shows a job from sbatch or --here its submitter's directory at that directory's own path.
//
// A job that runs in a copy gets a private mount namespace. For --here, the copy is mounted at the path. For sbatch, the
// path is a symbolic link to the copy, because scripts rely on renaming files between the copy, TMPDIR and the checkpoint
// directory, which fails between mounts.
//
// Outside the copy, a job writes to real directories or is denied. If the path is missing, a read-only stand-in covers its
// nearest ancestor, whose entries are mounted in it again. The job's HOME is a real directory with a link to the path.
//
// The client chooses the paths, so they are resolved and opened with the permissions of the job's account.
package ownpath

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/exported"
	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Config describes a job from sbatch or --here on one node.
type Config struct {
	exported.Local
	Spec      *entropy.JobSpec
	Worker    entropy.WorkerID
	Workspace workspace.Dir
	Project   workspace.Layer
	Placed    time.Time         // files changed after this time are the job's
	Print     func(line string) // writes to the job's standard error

	Alias string // a link to the copy that has the same path on all nodes, or ""
	Built string // the environment that the job's setup built, or ""

	Allowed    bool             // the allowlist, if any, allows the mount
	NoNewPrivs bool             // the job has no_new_privs even without a mount
	Reserved   []string         // the worker's directories and files; for an image, the paths in the container
	Base       userdb.Namespace // the namespace that the job would otherwise start in
}

// View is a job's view of its submitter's directory. A nil View stands for any other kind of job, and changes nothing.
type View struct {
	Config
	dir   string // the directory's own path
	shown bool   // the copy appears there

	usesHostPath bool // it may pass $PWD to a program that cannot see the own path

	namespace userdb.Namespace
	beside    []os.DirEntry // the workspace's entries at the start, if the job can add to them
	links     []link        // what linkEnvironment created, in order

	makesEnvironment bool // it creates a Python environment itself, so the built one must not be in the way

	linksHome bool   // Home is the job's HOME, and the worker may add links to it
	homePath  string // the copy's path there, or ""
	homeLinks []link // the links that the job uses there
	caches    string // the account's cache directory, if a temporary home replaces the account's
}

const writable = unix.W_OK | unix.X_OK

// ErrStale means that the job would use the worker's version of a shipped file. The completion already describes that.
var ErrStale = errors.New("the worker has another version of the job's directory")

// Open makes the job's copy appear at its own path, or adds a note to c that explains why it does not. Any error other
// than [ErrStale] is the worker's fault. The caller must close the view.
func Open(conf Config, c *jobs.Completion) (*View, error) {
	v := &View{Config: conf, dir: filepath.Clean(dirid.Placement(conf.Spec).Dir.Path)}
	if !v.InCopy {
		return v, nil
	}
	named := v.readMentions()
	v.usesHostPath = v.Spec.Image == "" && leavesNamespace().MatchString(named.text())
	if own := v.ownEnvironment(); own != "" && createsEnvironment().MatchString(named.text()) {
		v.makesEnvironment = true
		v.warnf(c, "the built environment is not at %s, because the job's scripts create an environment", own)
	}
	if v.Spec.Image != "" && named.contains("../") {
		v.warnf(c, "the job names a path with ../, but files outside its directory are deleted with the container")
	}
	why := v.show(named, c)
	if system.Shortage(why) {
		return nil, fmt.Errorf("mount the job's directory: %w", why)
	}
	v.shown = why == nil
	switch note := fmt.Sprintf("%s%s, because %v", reasons.Elsewhere, v.dir, why); {
	case v.shown:
	case named.names(v.dir):
		v.warnf(c, "%s", note)
	default:
		c.Notes = append(c.Notes, human.Ellipsis(note, jobs.MaxMessage))
	}
	v.warnOfOldFiles(named, c)
	if err := v.namespace.Do(func() error { return v.checkStale("the job", named, c) }); err != nil {
		v.release()
		return nil, err
	}
	return v, nil
}

// show makes the copy appear at its own path, or returns the reason why it cannot.
func (v *View) show(named *mentions, c *jobs.Completion) error {
	switch {
	case !v.Allowed:
		return errors.New("the worker's allowlist lacks shipped: true")
	case v.Spec.Image != "": // the container runtime mounts it
		return refuse(v.dir, v.Reserved)
	case !workspace.CanMount():
		return errors.New("the worker is not root with CAP_SYS_ADMIN on Linux")
	}
	wanted := v.Spec.Batch == nil || named.names(v.dir) || named.names(v.ownEnvironment())
	if !wanted && !v.NoNewPrivs {
		return errors.New("the script does not name that path, and the mount would disable setuid programs")
	}
	if err := v.chooseHome(named); err != nil {
		return err
	}
	err := v.mountAll(named, wanted, c)
	if err != nil {
		if v.unlinkHome(); within(v.Home, v.Temp) && !system.Shortage(err) { // no other job shares this home, so it needs no mount
			v.linkHome(named, v.dir, v.Workspace.Scratch(), "")
			if own := v.ownEnvironment(); !overlaps(own, v.dir) {
				v.linkHome(named, own, v.Built, "")
			}
		}
	} else if wanted && named.home == v.dir {
		v.Home = v.dir
	}
	if below, ok := named.belowHome(v.dir); ok && v.linksHome && (err == nil || len(v.homeLinks) > 0) {
		v.homePath = v.Home + "/" + below
	}
	return err
}

// mountAll shows the copy and the built environment at their own paths, and in HOME.
func (v *View) mountAll(named *mentions, wanted bool, c *jobs.Completion) error {
	dir, err := v.locate(v.dir, wanted)
	if err != nil {
		return err
	}
	l := layout{targets: []target{{path: dir, source: v.Workspace.Scratch(), link: v.Spec.Batch != nil}}}
	l.targets = append(l.targets, v.linkHome(named, v.dir, v.dir, v.Workspace.Scratch())...)
	if own := v.ownEnvironment(); own != "" && !within(own, v.dir) {
		if env, err := v.locate(own, wanted); err != nil {
			v.warnf(c, "the built environment is not at %s, because %v", own, err)
		} else if !overlaps(env, dir) {
			l.targets = append(append(l.targets, target{path: env, source: v.Built}), v.linkHome(named, own, own, v.Built)...)
		}
	}
	if pwd := shellPath(v.Spec); v.Spec.Here != nil && pwd != "" { // the user entered the directory through a link
		l.targets = append(l.targets, v.linkHome(named, pwd, v.dir, v.Workspace.Scratch())...)
		switch alias, err := v.locate(pwd, true); {
		case !named.names(pwd):
		case err != nil:
			v.warnf(c, "the copy is not at %s, because %v", pwd, err)
		case !slices.ContainsFunc(l.targets, func(t target) bool { return overlaps(t.path, alias) }):
			l.targets = append(l.targets, target{path: alias, source: v.Workspace.Scratch()})
		}
	}
	return v.mount(&l)
}

// locate returns the real path at which to show a directory, or the reason why it must not be shown. A stand-in never
// covers a directory that the job can write to, except / and /home for a job of root that wants the path.
func (v *View) locate(path string, wanted bool) (string, error) {
	real, existing := v.resolve(path)
	if err := cmp.Or(refuse(path, v.Reserved), refuse(real, v.Reserved)); err != nil {
		return "", err
	}
	switch {
	case v.Spec.Batch != nil && v.may(real, unix.F_OK):
		return "", errors.New("the worker has that path too")
	case existing == real, wanted && (existing == "/" || existing == "/home"):
	case v.may(existing, writable):
		return "", fmt.Errorf("the mount would make %s read-only", existing)
	}
	return real, nil
}

// Path returns the directory's own path if the copy appears there, and otherwise "".
func (v *View) Path() string {
	if v == nil || !v.shown {
		return ""
	}
	return v.dir
}

// Paths returns the paths at which the view shows the copy.
func (v *View) Paths() []string {
	if v == nil {
		return nil
	}
	return slices.DeleteFunc([]string{v.Path(), v.homePath}, func(path string) bool { return path == "" })
}

// Namespace returns the job's private mount namespace, or 0. A process in it must have no_new_privs.
func (v *View) Namespace() userdb.Namespace {
	if v == nil {
		return 0
	}
	return v.namespace
}

// Workdir returns the name that the job's variables use for its working directory. The alias comes before the own path,
// because another node may be unable to mount.
func (v *View) Workdir() string {
	if v.usesHostPath {
		return cmp.Or(v.Alias, v.Workspace.Scratch())
	}
	return cmp.Or(v.Spec.Cwd, v.Alias, v.Path(), v.Workspace.Scratch())
}

// Environment adapts a job's exported variables to this worker. It overwrites list.
func (v *View) Environment(list []string) []string {
	if v == nil {
		return list
	}
	return exported.Edit(list, func(env map[string]string) {
		if _, set := v.Spec.Env["HOME"]; !set || v.linksHome {
			env["HOME"] = v.Home
		}
		if v.caches != "" && env["XDG_CACHE_HOME"] == "" {
			env["XDG_CACHE_HOME"] = v.caches
		}
		if v.shown && within(env["TMPDIR"], v.dir) { // the copy may lack it
			delete(env, "TMPDIR")
		}
		v.Repair(env)
		// DVC keeps a database in /var/tmp under a hash of the path and USER, where it would find that of another job's account.
		if v.InCopy && env["DVC_SITE_CACHE_DIR"] == "" && v.may(v.Workspace.Scratch()+"/.dvc", unix.F_OK) {
			env["DVC_SITE_CACHE_DIR"] = v.Temp + "/dvc"
		}
		env["PWD"] = v.Workdir()
		if v.shown && v.Spec.Batch != nil && !strings.ContainsAny(v.dir, "\"\n") { // Apptainer does not mount a working directory that is a link
			env["APPTAINER_MOUNT"] = strings.TrimSpace(env["APPTAINER_MOUNT"] + "\n" + `type=bind,"src=` + v.Workspace.Scratch() + `","dst=` + v.dir + `"`)
		}
		editSearchPaths(env, v.redirect)
	})
}

// editSearchPaths replaces each directory in variables such as PATH and PYTHONPATH.
func editSearchPaths(env map[string]string, replace func(string) string) {
	for name, value := range env {
		if strings.HasSuffix(name, "PATH") {
			dirs := strings.Split(value, ":")
			for i := range dirs {
				dirs[i] = replace(dirs[i])
			}
			env[name] = strings.Join(dirs, ":")
		}
	}
}

// redirect maps a path in the submitter's directory or environment to the job's, if the job has the file but cannot
// reach it by that path. It returns other paths unchanged.
func (v *View) redirect(path string) string {
	if !v.InCopy || v.shown && (within(path, v.dir) || within(path, v.ownEnvironment())) {
		return path
	}
	for _, pair := range [][2]string{{v.ownEnvironment(), v.Built}, {v.dir, v.Workdir()}, {shellPath(v.Spec), v.Workdir()}} {
		if moved := pair[1] + strings.TrimPrefix(path, pair[0]); within(path, pair[0]) && v.may(moved, unix.F_OK) {
			return moved
		}
	}
	return path
}

// FindProgram resolves the command of a --here job as the job sees it, given its final variables. It calls lookup with
// the account's permissions, and a spec that describes an ordinary job in the same directory.
func (v *View) FindProgram(env []string, lookup func(*entropy.JobSpec) (string, error)) (path string, argv []string, err error) {
	spec := entropy.JobSpec{Command: slices.Clone(v.Spec.Command), Cwd: v.Workdir()}
	spec.Command[0] = v.redirect(spec.Command[0])
	for _, entry := range env {
		if dirs, ok := strings.CutPrefix(entry, "PATH="); ok {
			spec.Env = map[string]string{"PATH": dirs}
		}
	}
	err = v.namespace.Do(func() error {
		return v.As.Do(func() (err error) { path, err = lookup(&spec); return err })
	})
	return path, spec.Command, err
}

// MayShipProgram reports whether the program of a --here job may be in its copy or its built environment, although the
// command is not a relative path. If so, it cannot be looked up before the job starts.
func MayShipProgram(spec *entropy.JobSpec) bool {
	inJob := func(path string) bool {
		return within(path, spec.Here.Dir.Path) || spec.Setup != nil && within(path, spec.Setup.Path)
	}
	name := spec.Command[0]
	return inJob(name) || !strings.Contains(name, "/") && slices.ContainsFunc(filepath.SplitList(spec.Env["PATH"]), inJob)
}

// Begin completes the view. Call it last before the job's process starts.
func (v *View) Begin(c *jobs.Completion) {
	if v == nil || !v.InCopy || v.Spec.Image != "" {
		return
	}
	if err := v.As.Do(v.linkEnvironment); err != nil {
		v.warnf(c, "the built environment is not at %s: %v", v.ownEnvironment(), err)
	}
	if v.shown && !v.usesHostPath || v.Spec.Batch != nil || v.As.UID != 0 { // the job cannot write to its workspace, or package jobdir checks that
		return
	}
	list, err := os.ReadDir(v.Workspace.Path())
	if err != nil {
		v.warnf(c, "files written beside the job's directory will not be kept: %v", err)
		return
	}
	v.beside = list
}

// Close removes the view, and reports what the job wrote outside its copy. The job's processes must be gone.
func (v *View) Close(c *jobs.Completion) {
	if v != nil {
		v.release()
		v.reportOutside(c)
	}
}

func (v *View) release() {
	if v.namespace != 0 {
		_ = unix.Close(int(v.namespace))
		v.namespace = 0
	}
	_ = v.As.Do(v.unlinkEnvironment) // a remaining environment is not saved either
	v.unlinkHome()
}

// may reports whether the job's account has the given access to a file.
func (v *View) may(path string, access uint32) bool {
	return v.As.Do(func() error { return v.As.Access(path, access) }) == nil
}

// warnf adds a warning to the job's notes. The fetch of a batch job prints those; other jobs get it in their output too.
func (v *View) warnf(c *jobs.Completion, format string, args ...any) {
	text := human.Ellipsis("warning: "+fmt.Sprintf(format, args...), jobs.MaxMessage)
	if c.Notes = append(c.Notes, text); v.Spec.Batch == nil {
		v.Print(text)
	}
}
