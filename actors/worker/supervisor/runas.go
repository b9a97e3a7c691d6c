package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
)

// This file runs jobs under accounts other than the worker's. The supervisor accesses such an account's files only
// with that account's permissions, or while the account cannot reach them.

// takenUsers reports which of the IDs exist as a UID or GID on this machine.
func (c *children) takenUsers(ids []int) map[int]bool {
	taken := map[int]bool{}
	note := func(list string) {
		for line := range strings.Lines(list) {
			if f := strings.Split(line, ":"); len(f) > 2 {
				if id, err := strconv.Atoi(f[2]); err == nil {
					taken[id] = true
				}
			}
		}
	}
	getent, err := exec.LookPath("getent")
	for database, file := range map[string]string{"passwd": "/etc/passwd", "group": "/etc/group"} {
		if err != nil {
			list, _ := os.ReadFile(file) // a missing file has no entries
			note(string(list))
			continue
		}
		argv := []string{getent, database}
		for _, id := range ids {
			argv = append(argv, strconv.Itoa(id))
		}
		ctx, cancel := context.WithTimeout(context.Background(), accountTimeout)
		out, _ := c.output(ctx, argv) // getent prints nothing for unused IDs
		cancel()
		note(out.Stdout)
	}
	return taken
}

// giveDirectories makes the run's account the owner of its directories. None of its processes may be running yet.
func (r *run) giveDirectories() error {
	as := &r.item.As
	if rt := r.item.Runtime; r.item.Assignment.Spec.Image != "" && rt != nil && rt.SetsUser() {
		*as = runas.Account{} // the operator's runtime arguments set the container's user
	}
	if as.Worker() {
		return nil
	}
	if as.Own && as.UID == 0 { // an earlier try may have allocated a UID already
		user, err := r.e.users.Lend()
		if errors.Is(err, runas.ErrNone) {
			r.e.spares.clear()
			user, err = r.e.users.Lend()
		}
		if err != nil {
			return fmt.Errorf("run the job under its own account: %w", err)
		}
		r.borrow(user)
	}
	spec := &r.item.Assignment.Spec
	if err := r.dir.Chown(as.UID, as.GID, spec.HasInputs() || spec.Project != nil || spec.Checkpoint != nil); err != nil {
		return err
	}
	return r.e.root.GiveTemp(r.e.root.Temp(r.item.Assignment.AssignmentID), as.UID, as.GID)
}

// shareWorkspace lets the run's account enter its workspace.
func (r *run) shareWorkspace() error {
	if r.item.As.UID == 0 {
		return nil
	}
	return r.dir.Share(r.item.As.GID)
}

// holdHome prepares the home of a lasting account, and protects its caches until the run ends.
func (r *run) holdHome() (err error) {
	if r.item.As.Allotted {
		r.releaseHome, err = r.e.homes.Hold(&r.item.As)
	}
	return err
}

// borrow assigns the allocated UID to the run's temporary account. It does nothing if the run uses another kind of account.
func (r *run) borrow(user int) {
	if as := &r.item.As; as.Own {
		as.UID, as.GID, as.Name, as.Shell = user, user, "job"+strconv.Itoa(user), "/bin/sh"
	}
}

// releaseAccount revokes the account's access to the run's directories. Its processes must be gone.
func (r *run) releaseAccount() {
	as := &r.item.As
	if as.UID == 0 {
		return
	}
	if err := r.dir.TakeBack(); err != nil && !errors.Is(err, unix.ENOENT) {
		r.e.log.Error("cannot revoke an account's access to a job's directory; the account will not be reused",
			"error", err, "assignment_id", r.item.Assignment.AssignmentID)
		return
	}
	if as.Own {
		r.e.users.Return(as.UID)
	}
}

// lent returns the run's temporary UID, or 0.
func (r *run) lent() int {
	if r.item.As.Own {
		return r.item.As.UID
	}
	return 0
}

// setCredentials makes the process start under the run's account. It also gives that account ownership of the standard
// streams, so that the job can reopen /dev/stderr and its terminal by name.
func (r *run) setCredentials(attr *syscall.ProcAttr, as *runas.Account) error {
	if as.UID == 0 || r.box != nil {
		return nil
	}
	attr.Sys.Credential = as.Credential()
	for _, fd := range attr.Files {
		if fd == r.e.null.Fd() {
			continue
		}
		if err := unix.Fchown(int(fd), as.UID, -1); err != nil {
			return fmt.Errorf("give the job its input and output: %w", err)
		}
	}
	return nil
}

// noteReader marks the artifacts that lie outside the workspace, so that the upload reads them with the permissions of
// the run's account. That account can still replace those files. Artifacts inside the workspace need no such care,
// because the upload cannot follow a link out of it.
func (r *run) noteReader(x *spool.Exit) {
	if r.item.As.UID == 0 || r.item.Assignment.Spec.Cwd == "" {
		return
	}
	own, _ := filepath.EvalSymlinks(r.dir.Path())
	for i := range x.Files {
		if !strings.HasPrefix(x.Files[i].Root, own+"/") {
			x.Files[i].Theirs, x.Reader = true, r.item.As
		}
	}
}

// home returns a writable HOME for the run: the account's home, then the worker's HOME if the job runs as the worker,
// and otherwise the run's TMPDIR.
func (r *run) home() (found string) {
	switch as := &r.item.As; {
	case (as.Own || as.Allotted) && r.item.Assignment.Guest():
		return r.dir.Scratch() // mpirun falls back to HOME if its working directory does not exist on this host
	case as.Allotted:
		return as.Home
	}
	homes := []string{r.item.As.Home}
	if r.item.As.UID == 0 {
		homes = []string{r.e.account.home, os.Getenv("HOME")}
	}
	if found = r.temp; !slices.ContainsFunc(homes, filepath.IsAbs) {
		return found
	}
	_ = r.item.As.Do(func() error {
		for _, dir := range homes {
			if filepath.IsAbs(dir) && unix.Faccessat(unix.AT_FDCWD, dir+"/", unix.W_OK|unix.X_OK, unix.AT_EACCESS) == nil {
				found = dir
				break
			}
		}
		return nil
	})
	return found
}

// denied adds a hint to a permission error: the job runs under a different account than the worker.
func denied(as *runas.Account, err error) error {
	if as.UID != 0 && errors.Is(err, unix.EACCES) && !errors.As(err, new(*explained)) {
		return fmt.Errorf("%w; jobs on this worker do not run under the worker's account: upload the file with --input, or make it accessible to %s", err, who(as))
	}
	return err
}

func who(as *runas.Account) string {
	if as.Own || as.Allotted {
		return "everybody"
	}
	return as.Name
}
