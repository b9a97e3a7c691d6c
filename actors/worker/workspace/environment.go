package workspace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Environment is the directory in which a job's setup command installs software. Installed programs record their own
// paths, so it is built in place, and is valid only once its ready file exists.
//
//	env/<tenant>/<key>/build/src   the working directory of the setup, with its files
//	env/<tenant>/<key>/build/env   ENTROPY_ENV_DIR
//	env/<tenant>/<key>/ready       contains its size; the mtime is the time of last use
type Environment string

// nameLength is the number of hash digits in a directory name. It is small because #! lines have a length limit.
const nameLength = 20

func (r *Root) environments() string { return filepath.Join(filepath.Dir(r.path), "env") }

// Environment returns where a tenant's environment with the given key is, or will be.
func (r *Root) Environment(tenant string, key []byte) Environment {
	return Environment(filepath.Join(r.environments(), tree.Sum([]byte(tenant))[:nameLength], tree.Sum(key)[:nameLength]))
}

func (e Environment) build() string { return string(e) + "/build" }
func (e Environment) ready() string { return string(e) + "/ready" }

// Source returns the working directory of the setup.
func (e Environment) Source() string { return e.build() + "/src" }

// Dir returns the directory that the setup installs into.
func (e Environment) Dir() string { return e.build() + "/env" }

// Use reports whether the environment is built, and updates its time of last use.
func (e Environment) Use() bool {
	now := time.Now()
	return os.Chtimes(e.ready(), now, now) == nil
}

// tenantGroups lists GID ranges that https://systemd.io/UIDS-GIDS marks as unused. The first ends below the default range of
// users' accounts. The second is for containers, which have only 65,536 IDs.
var tenantGroups = []struct{ first, count int }{{0x70000000, 0x07000000}, {60706, 478}}

// Admit creates the directory that holds the tenant's environments. Set `accounts` if jobs run under other accounts
// than the worker's. It then returns the Unix group that may enter the directory, which must be given only to this
// tenant's jobs. The caller must serialize calls.
func (e Environment) Admit(accounts bool) (gid int, err error) {
	dir := filepath.Dir(string(e))
	if err := makePassable(filepath.Dir(dir)); err != nil {
		return 0, err
	}
	if err := os.Mkdir(dir, 0o700); !accounts || err != nil && !errors.Is(err, fs.ErrExist) {
		return 0, unlessExists(err)
	}
	taken := make(map[int]bool)
	tenants, err := os.ReadDir(filepath.Dir(dir))
	for _, t := range tenants {
		var st unix.Stat_t
		if err := unix.Lstat(filepath.Join(filepath.Dir(dir), t.Name()), &st); err != nil {
			return 0, err
		}
		if t.Name() == filepath.Base(dir) && st.Mode&0o010 != 0 {
			return int(st.Gid), nil
		}
		taken[int(st.Gid)] = true
	}
	if err != nil {
		return 0, err
	}
	seed, _ := strconv.ParseInt(filepath.Base(dir)[:7], 16, 32) // so that two workers on a host choose the same GID
	for _, groups := range tenantGroups {
		for i := 0; i < groups.count && (i == 0 || taken[gid]); i++ {
			gid = groups.first + (int(seed)+i)%groups.count
		}
		if err = unix.Lchown(dir, -1, gid); err == nil && !taken[gid] {
			return gid, unix.Chmod(dir, 0o710)
		}
	}
	return 0, errors.Join(errors.New("no group ID is free for the tenant's environments"), err)
}

func unlessExists(err error) error {
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// SetupEntries returns the entries of m at or below the given paths, and their ancestor directories.
func SetupEntries(m *tree.Manifest, paths []string) (entries []tree.Entry) {
	parents := make(map[string]bool)
	for _, p := range paths {
		for p = path.Dir(p); p != "." && p != "/"; p = path.Dir(p) {
			parents[p] = true
		}
	}
	for _, e := range m.Entries {
		if parents[e.Path] || slices.ContainsFunc(paths, func(p string) bool { return e.Path == p || strings.HasPrefix(e.Path, p) && e.Path[len(p)] == '/' }) {
			entries = append(entries, e)
		}
	}
	return entries
}

// Begin removes any interrupted build and prepares a new one, owned by uid. A uid of 0 means the worker's account.
func (e Environment) Begin(ctx context.Context, p *Plan, uid, gid int) error {
	if err := e.Remove(); err != nil {
		return err
	}
	if err := errors.Join(os.Mkdir(string(e), 0o700), os.MkdirAll(e.Source(), 0o755), os.Mkdir(e.Dir(), 0o755)); err != nil {
		return err
	}
	if hash := p.Setup.Dependencies; hash != "" {
		if err := os.WriteFile(e.dependenciesFile(hash), nil, 0o600); err != nil {
			return err
		}
	}
	for _, l := range p.Layers() {
		m, err := l.Manifest()
		if err == nil {
			if l != p.Project || !p.Setup.Packages {
				m.Entries = SetupEntries(m, p.Setup.Paths)
			}
			err = tree.Copy(ctx, m.Entries, l.Files(), e.Source(), 0o600, l == p.Project)
		}
		if err != nil {
			return err
		}
	}
	if uid != 0 {
		if err := giveAll(e.build(), uid, gid); err != nil {
			return err
		}
	}
	return makePassable(string(e)) // last, so that another job of the account cannot redirect the steps above
}

// Remove removes the environment.
func (e Environment) Remove() error { return removeAll(string(e)) }

// Seal makes a finished build read-only, and returns its size. The argument is the temporary UID that ran the build, or
// 0 if there was none. The worker becomes the owner of that UID's files, because another job will reuse the UID. The
// build's processes must be gone.
func (e Environment) Seal(lent int) (size int64, err error) {
	err = jobfs.WalkDir(e.build(), func(name string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if err != nil {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		size += st.Blocks * 512
		switch {
		case lent != 0 && int(st.Uid) == lent:
			err = unix.Lchown(name, os.Geteuid(), os.Getegid())
		case !d.IsDir() && st.Nlink > 1: // hard-linked from the account's package cache, so leave it alone
			return nil
		}
		if err != nil || d.Type()&fs.ModeSymlink != 0 {
			return err
		}
		if d.IsDir() || info.Mode()&0o100 != 0 {
			return unix.Chmod(name, 0o555)
		}
		return unix.Chmod(name, 0o444)
	})
	return size, err
}

// Publish makes a sealed build durable, and then marks it as ready.
func (e Environment) Publish(size int64) error {
	if err := system.SyncFileSystem(string(e)); err != nil {
		return fmt.Errorf("flush the environment: %w", err)
	}
	return atomicfile.Write(e.ready(), strconv.AppendInt(nil, size, 10), 0o600)
}

// Cached describes one entry of the worker's cache, such as a built environment.
type Cached struct {
	Path string
	Size int64
	Used time.Time
}

// Environments returns the built environments. The receiver may be nil.
func (r *Root) Environments() (list []Cached) {
	r.eachEnvironment(func(e Environment) {
		text, _ := os.ReadFile(e.ready())
		size, _ := strconv.ParseInt(string(text), 10, 64)
		if info, err := os.Stat(e.ready()); err == nil && len(filepath.Base(string(e))) == nameLength {
			list = append(list, Cached{string(e), size, info.ModTime()})
		}
	})
	return list
}

// SweepEnvironments removes the remains of interrupted builds and evictions. No assignment may be starting meanwhile.
func (r *Root) SweepEnvironments() error {
	used, err := r.InUse()
	if err != nil {
		return err
	}
	r.eachEnvironment(func(e Environment) {
		if _, unready := os.Stat(e.ready()); !used[string(e)] && (errors.Is(unready, fs.ErrNotExist) || len(filepath.Base(string(e))) != nameLength) {
			err = errors.Join(err, e.Remove())
		}
	})
	return err
}

func (r *Root) eachEnvironment(f func(Environment)) {
	if r == nil {
		return
	}
	tenants, _ := os.ReadDir(r.environments()) // on most workers the directory does not exist
	for _, t := range tenants {
		list, _ := os.ReadDir(filepath.Join(r.environments(), t.Name()))
		for _, e := range list {
			f(Environment(filepath.Join(r.environments(), t.Name(), e.Name())))
		}
	}
}
