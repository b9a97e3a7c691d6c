package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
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
func (p *place) giveDirectories() error {
	as := &p.item.As
	if rt := p.item.Runtime; p.item.Assignment.Spec.Image != "" && rt != nil && rt.SetsUser() {
		*as = runas.Account{} // the operator's runtime arguments set the container's user
	}
	if as.Worker() {
		return nil
	}
	if as.Own && as.UID == 0 { // an earlier try may have allocated a UID already
		user, err := p.e.users.Lend()
		if errors.Is(err, runas.ErrNone) {
			p.e.spares.clear()
			user, err = p.e.users.Lend()
		}
		if err != nil {
			return fmt.Errorf("run the job under its own account: %w", err)
		}
		p.borrow(user)
	}
	spec := &p.item.Assignment.Spec
	if err := p.dir.Chown(as.UID, as.GID, spec.HasInputs() || spec.Project != nil || spec.Checkpoint != nil); err != nil {
		return err
	}
	return p.e.root.GiveTemp(p.e.root.Temp(p.item.Assignment.AssignmentID), as.UID, as.GID)
}

// shareWorkspace lets the run's account enter its workspace.
func (p *place) shareWorkspace() error {
	if p.item.As.UID == 0 {
		return nil
	}
	return p.dir.Share(p.item.As.GID)
}

// holdHome prepares the home of a lasting account, and protects its caches until the run ends.
func (p *place) holdHome() (err error) {
	if p.item.As.Allotted {
		p.releaseHome, err = p.e.homes.Hold(&p.item.As)
	}
	return err
}

// borrow assigns the allocated UID to the run's temporary account. It does nothing if the run uses another kind of account.
func (p *place) borrow(user int) {
	if as := &p.item.As; as.Own {
		as.UID, as.GID, as.Name, as.Shell = user, user, "job"+strconv.Itoa(user), "/bin/sh"
	}
}

// releaseAccount revokes the account's access to the run's directories. Its processes must be gone.
func (p *place) releaseAccount() {
	as := &p.item.As
	if as.UID == 0 {
		return
	}
	if err := p.dir.TakeBack(); err != nil && !errors.Is(err, unix.ENOENT) {
		p.e.log.Error("cannot revoke an account's access to a job's directory; the account will not be reused",
			"error", err, "assignment_id", p.item.Assignment.AssignmentID)
		return
	}
	if as.Own {
		p.e.users.Return(as.UID)
	}
}

// lent returns the run's temporary UID, or 0.
func (p *place) lent() int {
	if p.item.As.Own {
		return p.item.As.UID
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

// makeHome chooses the run's HOME, and creates a temporary one if the run or its container needs it.
func (p *place) makeHome() error {
	if p.homeDir != "" {
		return nil
	}
	as, home, temp := &p.item.As, p.home(), p.temp+"/"+workspace.TempHome
	if p.tempHome = home == p.temp || p.item.Assignment.Spec.Image != "" && !as.Allotted; home == p.temp {
		home = temp
	}
	if p.tempHome && (p.spare == nil || !p.spare.hasHome) {
		if err := os.Mkdir(temp, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("make the temporary home: %w", err)
		}
	}
	if p.tempHome && as.UID != 0 && (p.spare == nil || !p.spare.hasHome || p.spare.user != p.lent()) {
		if err := p.e.root.GiveTemp(temp, as.UID, as.GID); err != nil {
			return err
		}
	}
	p.homeDir = home
	return nil
}

// home returns a writable HOME for the run: the account's home, then the worker's HOME if the job runs as the worker,
// and otherwise a temporary one. For a setup, whose files there are not kept, that is TMPDIR itself.
func (p *place) home() (found string) {
	switch as := &p.item.As; {
	case p.homeDir != "":
		return p.homeDir
	case (as.Own || as.Allotted) && p.item.Assignment.Guest():
		return p.dir.Scratch() // mpirun falls back to HOME if its working directory does not exist on this host
	case as.Allotted:
		return as.Home
	}
	homes := []string{p.item.As.Home}
	if p.item.As.UID == 0 {
		homes = []string{p.e.account.home, os.Getenv("HOME")}
	}
	if found = p.temp; !slices.ContainsFunc(homes, filepath.IsAbs) {
		return found
	}
	_ = p.item.As.Do(func() error {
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
