package ownpath

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// shellPath returns the path by which the submitter's shell reached the directory through a symbolic link, or "".
func shellPath(spec *entropy.JobSpec) string {
	dir, pwd := dirid.Placement(spec).Dir.Path, filepath.Clean(spec.Env["PWD"])
	chdir := spec.Batch != nil && spec.Batch.Variables["SLURM_SUBMIT_DIR"] != dir
	if filepath.IsAbs(pwd) && !chdir && !overlaps(pwd, dir) {
		return pwd
	}
	return ""
}

// PrepareSetup keeps a setup, which has no mount, from using the worker's version of the directory. It redirects the search
// paths in conf.Spec.Env to source, the setup's directory. Its errors are like those of [Open].
func PrepareSetup(conf Config, source string, c *jobs.Completion) error {
	spec := *conf.Spec
	v := &View{Config: conf, dir: filepath.Clean(dirid.Placement(&spec).Dir.Path)}
	editSearchPaths(spec.Env, func(path string) string {
		for _, dir := range []string{v.dir, shellPath(&spec)} {
			if within(path, dir) && dir != spec.Env["HOME"] { // a home also holds the worker's tools
				return source + strings.TrimPrefix(path, dir)
			}
		}
		return path
	})
	spec.Command, v.Spec = []string{spec.Setup.Command}, &spec
	named := v.readMentions()
	named.spec = &entropy.JobSpec{Command: spec.Command} // the variables are meant for the job
	return v.checkStale("the job's setup", named, c)
}

// reached returns the paths on this worker at which the job names one of the submitter's.
func (v *View) reached(named *mentions, own string) (paths []string) {
	if named.namesExactly(own) || named.namesInHome(own) && !v.linksHome {
		paths = append(paths, own)
	}
	if named.namesInHome(own) {
		paths = append(paths, filepath.Join(v.jobHome(), strings.TrimPrefix(own, named.home)))
	}
	return slices.Compact(paths)
}

// checkStale fails a job that names its directory, and would find another version of a shipped file there.
func (v *View) checkStale(who string, named *mentions, c *jobs.Completion) error {
	for _, own := range []string{v.dir, shellPath(v.Spec)} {
		for _, dir := range v.reached(named, own) {
			if file, err := v.staleFile(dir); err != nil {
				return err
			} else if file != "" {
				jobdir.Fail(c, fmt.Sprintf("%s names %s, but %s on worker %s differs from the shipped file; use relative paths, or update that directory",
					who, own, file, v.Worker))
				return ErrStale
			}
		}
	}
	return nil
}

// warnOfOldFiles warns of the worker's files that the job may use by mistake, where that is not certain enough to fail it.
func (v *View) warnOfOldFiles(named *mentions, c *jobs.Completion) {
	if v.shown && v.usesHostPath {
		if file, _ := v.staleFile(v.dir); file != "" { // without the manifest, saving the job's changes fails
			v.warnf(c, "containers and ssh sessions see another version of %s on worker %s; give them $PWD instead of that path", file, v.Worker)
		}
	}
	if own := v.ownEnvironment(); !v.shown && v.Spec.Image == "" {
		for _, dir := range v.reached(named, own) {
			if v.may(dir, unix.F_OK) {
				v.warnf(c, "the job names %s, which on worker %s is not the built environment; that one is already active", own, v.Worker)
				return
			}
		}
	}
}

// staleFile returns a file in dir that differs from the shipped one. It returns "" if there is none, or dir is the copy.
func (v *View) staleFile(dir string) (file string, _ error) {
	if v.Spec.Image != "" || v.Project == "" {
		return "", nil
	}
	own, err := os.Stat(v.Workspace.Scratch())
	if err != nil {
		return "", err
	}
	m, err := v.Project.Manifest()
	if err != nil {
		return "", err
	}
	err = v.As.Do(func() error {
		if info, err := os.Stat(dir); err == nil && !os.SameFile(info, own) {
			if i := slices.IndexFunc(m.Entries, func(e tree.Entry) bool { return differs(dir, &e) }); i >= 0 {
				file = filepath.Join(dir, m.Entries[i].Path)
			}
		}
		return nil
	})
	return file, err
}

// differs reports whether dir has a readable file with another content than the entry's.
func differs(dir string, e *tree.Entry) bool {
	if e.Kind != tree.File || shipped.IsCache(e.Path) {
		return false
	}
	f, err := openReal(filepath.Join(dir, e.Path))
	if err != nil {
		return false
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, io.LimitReader(f, e.Size+1))
	return err != nil || hex.EncodeToString(h.Sum(nil)) != e.SHA256
}
