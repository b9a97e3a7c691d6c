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

// This file runs jobs by accounts that are not the worker's. Whatever such an account
// controls is touched with its rights, or where it cannot reach.

// takenUsers returns which of some users, or groups of the same number, the machine has
// given to somebody.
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
			list, _ := os.ReadFile(file) // without it nobody has a name here
			note(string(list))
			continue
		}
		argv := []string{getent, database}
		for _, id := range ids {
			argv = append(argv, strconv.Itoa(id))
		}
		ctx, cancel := context.WithTimeout(context.Background(), accountPatience)
		out, _ := c.output(ctx, argv) // it says nothing of those that are free
		cancel()
		note(out.Stdout)
	}
	return taken
}

// giveDirectories makes the run's directories those of its account. Nothing of it runs yet.
func (r *run) giveDirectories() error {
	as := &r.item.As
	if rt := r.item.Runtime; r.item.Assignment.Spec.Image != "" && rt != nil && rt.SetsUser() {
		*as = runas.Account{} // the owner's arguments say who is in the container
	}
	if as.Worker() {
		return nil
	}
	if as.Own && as.UID == 0 { // an earlier try may have borrowed one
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
	if err := r.dir.Give(as.UID, as.GID, spec.HasInputs() || spec.Project != nil || spec.Checkpoint != nil); err != nil {
		return err
	}
	return r.e.root.GiveTemp(r.e.root.Temp(r.item.Assignment.AssignmentID), as.UID, as.GID)
}

// borrow makes a lent user the run's account, if it is to have a temporary one.
func (r *run) borrow(user int) {
	if as := &r.item.As; as.Own {
		as.UID, as.GID, as.Name, as.Shell = user, user, "job"+strconv.Itoa(user), "/bin/sh"
	}
}

// exit takes the run's directories back from its account. Its processes are gone.
func (r *run) exit() {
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

// lent returns the user that the run has for itself, or 0.
func (r *run) lent() int {
	if r.item.As.Own {
		return r.item.As.UID
	}
	return 0
}

// dress starts the process by the run's account, which then may also open by name what it
// gets open: /dev/stderr and the terminal.
func (r *run) dress(attr *syscall.ProcAttr) error {
	as := &r.item.As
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

// noteReader notes which files of a run lie where its account can still change them: they
// are sent with that account's rights. The run's own directories are closed to it by then.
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

// login is what a run finds in its environment as a login gives it.
func (r *run) login() []variable {
	as := &r.item.As
	if as.UID == 0 {
		return r.e.login
	}
	own := account{name: as.Name, shell: as.Shell}
	own.fixShell()
	return own.loginAt(r.e.zone)
}

// homes are the directories in which programs of a run may keep their settings, the best first.
func (r *run) homes() []string {
	if as := &r.item.As; as.UID != 0 {
		return []string{as.Home}
	}
	return []string{r.e.account.home, os.Getenv("HOME")}
}

// home returns a directory in which programs can keep their settings and caches:
// the account's, else the worker's HOME if it runs by the worker's account, else the run's
// own temporary one.
func (r *run) home() (found string) {
	if found = r.temp; r.item.As.Own && r.item.Assignment.Guest() {
		found = r.dir.Scratch() // mpirun goes there if its own directory is not on this host
	}
	if !slices.ContainsFunc(r.homes(), filepath.IsAbs) {
		return found
	}
	_ = r.item.As.Do(func() error {
		for _, dir := range r.homes() {
			if filepath.IsAbs(dir) && unix.Faccessat(unix.AT_FDCWD, dir+"/", unix.W_OK|unix.X_OK, unix.AT_EACCESS) == nil {
				found = dir
				break
			}
		}
		return nil
	})
	return found
}

// denied adds to an error what the job's owner may not know: that it is not the worker's
// account that was refused something.
func (r *run) denied(err error) error {
	if as := &r.item.As; as.UID != 0 && errors.Is(err, unix.EACCES) {
		return fmt.Errorf("%w; jobs on this worker do not run under the worker's account: upload the file with --input, or make it accessible to %s", err, who(as))
	}
	return err
}

func who(as *runas.Account) string {
	if as.Own {
		return "everybody"
	}
	return as.Name
}
