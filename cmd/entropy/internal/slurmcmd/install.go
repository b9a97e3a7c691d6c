package slurmcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const installLong = `Create links to this program named sbatch, srun, squeue, sacct, sinfo, scancel, scontrol and
sacctmgr in DIR. The default is ~/.local/bin.

Nothing is created if a link would replace another file, or would come before a real Slurm on
PATH. To use both, choose a directory that is not on PATH, and add it only where you need it.`

func installCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "install [DIR]", Short: "Create links named sbatch, squeue and so on", Long: installLong, Args: cli.Argument(0, 1, ""),
		Example: `  entropy slurm install
  entropy slurm install ~/entropy-slurm`}
	force := c.Flags().Bool("force", false, "replace existing files, and shadow a real Slurm")
	return a.Command(c, func(_ context.Context, args []string) error {
		l, err := newLinks(a, args)
		if err != nil {
			return err
		}
		if !*force {
			if err := l.check(len(args) == 0); err != nil {
				return err
			}
		}
		if err := l.create(); err != nil {
			return fmt.Errorf("cannot create the links: %w", err)
		}
		if other, at := l.otherSlurm(); l.position < 0 {
			a.Notef("%s is not on PATH; add it with: export PATH=%s:\"$PATH\"", l.dir, cli.ShellWords([]string{l.dir}))
		} else if other != "" && at < l.position {
			a.Notef("%s comes earlier on PATH, so it is used instead of the link", other)
		}
		return a.One(map[string]any{"directory": l.dir, "links": Names}, func() error {
			return a.Printf("Linked %s in %s\n", strings.Join(Names, ", "), l.dir)
		})
	})
}

func uninstallCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "uninstall [DIR]", Short: "Remove the links", Args: cli.Argument(0, 1, ""),
		Long:    "Remove the links that entropy slurm install created in DIR. The default is ~/.local/bin. Other files stay.",
		Example: "  entropy slurm uninstall ~/entropy-slurm"}
	return a.Command(c, func(_ context.Context, args []string) error {
		l, err := newLinks(a, args)
		if err != nil {
			return err
		}
		removed := []string{}
		for _, name := range Names {
			if path := filepath.Join(l.dir, name); l.ours(path) {
				if err := os.Remove(path); err != nil {
					return err
				}
				removed = append(removed, name)
			}
		}
		return a.One(map[string]any{"directory": l.dir, "links": removed}, func() error {
			if len(removed) == 0 {
				return a.Printf("There are no links to Entropy in %s\n", l.dir)
			}
			return a.Printf("Removed %s from %s\n", strings.Join(removed, ", "), l.dir)
		})
	})
}

// links manages the symbolic links in one directory that point from Slurm's command names to this program.
type links struct {
	dir, program string
	path         []string // the directories of PATH
	position     int      // index of dir in path, or -1
}

func newLinks(a *cli.App, args []string) (l *links, err error) {
	l = &links{dir: filepath.Join(a.Env("HOME"), ".local", "bin"), path: filepath.SplitList(a.Env("PATH"))}
	if len(args) > 0 {
		l.dir = args[0]
	} else if a.Env("HOME") == "" {
		return nil, cli.Usagef("a directory is required, because HOME is not set")
	}
	if l.dir, err = filepath.Abs(l.dir); err != nil {
		return nil, err
	}
	l.position = slices.IndexFunc(l.path, func(dir string) bool { return filepath.Clean(dir) == l.dir || sameFile(dir, l.dir) })
	if l.program, err = os.Executable(); err != nil {
		return nil, err
	}
	// Prefer this program's entry on PATH. A package manager's link there survives an upgrade, but the versioned file
	// that it points to does not.
	for _, dir := range l.path {
		if path := filepath.Join(dir, "entropy"); filepath.IsAbs(path) && sameFile(path, l.program) {
			l.program = path
			break
		}
	}
	return l, nil
}

func sameFile(a, b string) bool {
	x, err1 := os.Stat(a)
	y, err2 := os.Stat(b)
	return err1 == nil && err2 == nil && os.SameFile(x, y)
}

// ours reports whether a file is a link to this program, or to another copy of it.
func (l *links) ours(path string) bool {
	to, err := os.Readlink(path)
	return err == nil && (filepath.Base(to) == "entropy" || sameFile(path, l.program))
}

// otherSlurm returns the first command of another Slurm on PATH, and the position of its directory.
func (l *links) otherSlurm() (path string, position int) {
	for i, dir := range l.path {
		for _, name := range Names {
			path := filepath.Join(dir, name)
			if info, err := os.Stat(path); err == nil && !info.IsDir() && info.Mode()&0o111 != 0 && !l.ours(path) {
				return path, i
			}
		}
	}
	return "", -1
}

// check returns an error if the links would replace a file or shadow a real Slurm. If the default directory
// (~/.local/bin) is not on PATH yet, check treats it as coming first, because many login scripts prepend it once it
// exists.
func (l *links) check(isDefault bool) error {
	const hint = "choose a directory that is not on PATH, or add --force"
	for _, name := range Names {
		path := filepath.Join(l.dir, name)
		if _, err := os.Lstat(path); err == nil && !l.ours(path) {
			return entropy.Errorf(entropy.CodeConflict, "%s exists and is not a link to Entropy; %s", path, hint)
		}
	}
	if other, at := l.otherSlurm(); other != "" && (l.position >= 0 && l.position < at || l.position < 0 && isDefault) {
		return entropy.Errorf(entropy.CodeConflict, "links in %s would shadow %s; %s", l.dir, other, hint)
	}
	return nil
}

func (l *links) create() error {
	if err := os.MkdirAll(l.dir, 0o755); err != nil { //nolint:gosec // other users may run the commands
		return err
	}
	for _, name := range Names {
		path := filepath.Join(l.dir, name)
		if path == l.program {
			continue
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.Symlink(l.program, path); err != nil {
			return err
		}
	}
	return nil
}
