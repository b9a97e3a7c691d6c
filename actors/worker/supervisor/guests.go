package supervisor

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/guest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/batch"
	"github.com/entropy-fabric/entropy/actors/worker/internal/rsh"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// This file prepares multi-node jobs in which member 0 starts processes on the others, as mpirun does. Member 0 gets
// an ssh replacement, and the other members run a server for its commands. See [jobs.LaunchFirst] and package
// guest.

const (
	envStart   = "ENTROPY_RSH"  // path of the ssh replacement, which takes a member and a command
	startFile  = ".rsh"         // the ssh replacement script; in member 0's TMPDIR, like the host files
	mpiHosts   = ".mpi-hosts"   // host file for Open MPI
	mpichHosts = ".mpich-hosts" // host file for MPICH
	passFile   = ".pass"        // credentials for this attempt, in every member's TMPDIR
)

// makePass writes a member's credentials and, on member 0, the ssh replacement and host files. The run's account owns
// the files, and only it can read the key.
func (p *place) makePass() error {
	a := &p.item.Assignment
	if !a.LaunchesFirst() {
		return nil
	}
	argv, err := p.guestCommand(guest.Start)
	if err != nil {
		return err
	}
	if a.Spec.Cwd == "" && p.shared == "" {
		if p.shared, err = p.e.root.NameScratch(a.AssignmentID, jobs.AttemptOf(a.AssignmentID)); err != nil {
			return err
		}
	}
	p.remotes = &remotes{guest.Pass{Rank: a.Rank, Key: p.item.Key, Places: a.Places}, rsh.LedgerOf(p.temp + "/" + passFile)}
	return p.item.As.Do(func() error {
		if err := os.MkdirAll(string(p.remotes.ledger), 0o700); err != nil {
			return err
		}
		if err := p.remotes.pass.Write(p.temp + "/" + passFile); err != nil || a.Rank > 0 {
			return err
		}
		setting := Marker + "=1"
		if a.Spec.Batch != nil {
			setting, argv = batch.RemoteShell(p.temp)
		}
		script := "#!/bin/sh\n" + setting + " exec"
		for _, arg := range argv {
			script += " '" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
		return errors.Join(os.WriteFile(p.temp+"/"+startFile, []byte(script+" \"$@\"\n"), 0o700),
			os.WriteFile(p.temp+"/"+mpiHosts, []byte(guestLines(a)), 0o644),
			os.WriteFile(p.temp+"/"+mpichHosts, []byte(addressLines(a)), 0o644))
	})
}

// guestCommand returns the command line that runs a subcommand of [guest.Main] with the run's credentials.
func (p *place) guestCommand(what string) ([]string, error) {
	path, err := p.e.ownFile(&p.item.As)
	if err != nil {
		return nil, err
	}
	argv := []string{path}
	if self := p.e.parent.command; len(self) > 0 {
		argv = append(argv, self[1:]...)
	}
	return append(argv, guest.Argument, what, p.temp+"/"+passFile), nil
}

// guest returns the command server that members other than 0 run instead of the job's command.
func (n *environment) guest() (program, error) {
	argv, err := n.place.guestCommand(guest.Serve)
	if err != nil {
		return program{}, err
	}
	return program{path: argv[0], argv: argv, env: append(n.environ(), Marker+"=1")}, nil
}

// slotsOf returns how many processes mpirun starts on a member: one per requested CPU, and at least one.
// For a batch job it is the number of tasks.
func slotsOf(a *jobs.Assignment, rank int) int {
	if b := a.Spec.Batch; b != nil {
		return batch.Tasks(b, rank)
	}
	return int(max(1, a.Places[rank].CPUs/entropy.Unit))
}

// addressLines returns MPICH's host file. It lists addresses, because MPICH processes use them to find each other.
func addressLines(a *jobs.Assignment) string {
	var b strings.Builder
	for i := range a.Places {
		fmt.Fprintf(&b, "%s:%d\n", a.Places[i].Address, slotsOf(a, i))
	}
	return b.String()
}

// guestLines returns Open MPI's host file. It lists member names, which distinguish members on the same host.
func guestLines(a *jobs.Assignment) string {
	var b strings.Builder
	for rank := range a.Places {
		name := guest.Name(rank)
		if rank == 0 {
			name = "localhost"
		}
		fmt.Fprintf(&b, "%s slots=%d\n", name, slotsOf(a, rank))
	}
	return b.String()
}

// launchers holds the variables that tell mpirun how to find and reach the members. Some values are placeholders:
// RSH and PROGRAM for the ssh replacement, HOSTS and ADDRESSES for the host files, NET for the members' network,
// and MOST for the maximum number of members.
var launchers = []variable{
	// Open MPI up to 4; see ompi_info --all
	{"OMPI_MCA_plm_rsh_agent", "RSH"},
	{"OMPI_MCA_plm_rsh_no_tree_spawn", "1"}, // only member 0 starts anything
	{"OMPI_MCA_plm_rsh_num_concurrent", "MOST"},
	{"OMPI_MCA_orte_leave_session_attached", "1"}, // its daemons exit with their launcher
	{"OMPI_MCA_orte_default_hostfile", "HOSTS"},
	{"OMPI_MCA_opal_if_do_not_resolve", "1"},       // member names are not in DNS
	{"OMPI_MCA_hwloc_base_binding_policy", "none"}, // other jobs may use the host's first CPUs, too
	{"OMPI_MCA_oob_tcp_if_include", "NET"},
	{"OMPI_MCA_btl_tcp_if_include", "NET"},
	// Open MPI from 5 on; see prte_info --all
	{"PRTE_MCA_plm_ssh_agent", "RSH"},
	{"PRTE_MCA_plm_ssh_no_tree_spawn", "1"},
	{"PRTE_MCA_plm_ssh_num_concurrent", "MOST"},
	{"PRTE_MCA_prte_leave_session_attached", "1"},
	{"PRTE_MCA_prte_default_hostfile", "HOSTS"},
	{"PRTE_MCA_hwloc_default_binding_policy", "none"},
	{"PRTE_MCA_prte_if_include", "NET"},
	// MPICH and others with the launcher Hydra; see mpiexec -info
	{"HYDRA_LAUNCHER", "ssh"},
	{"HYDRA_LAUNCHER_EXEC", "PROGRAM"},
	{"HYDRA_HOST_FILE", "ADDRESSES"},
	{"HYDRA_ENV", "none"}, // each process keeps its own member's environment
}

// launching returns the environment variables with which member 0 starts processes on the others.
func (n *environment) launching() (env []string) {
	a := &n.item.Assignment
	if !a.LaunchesFirst() || a.Rank > 0 {
		return nil
	}
	start := n.place.temp + "/" + startFile
	means := map[string]string{"RSH": "/bin/sh " + start, // the command's first word must be a program that exists on all hosts
		"PROGRAM": start, "ADDRESSES": n.place.temp + "/" + mpichHosts, "HOSTS": n.place.temp + "/" + mpiHosts,
		"NET": network(a.Places), "MOST": strconv.Itoa(jobs.MaxMembers)}
	list := append([]variable{{envStart, start}}, launchers...)
	if n.item.As.UID == 0 && os.Geteuid() == 0 { // mpirun refuses root by default, but the worker is configured to run jobs as root
		list = append(list, variable{"OMPI_ALLOW_RUN_AS_ROOT", "1"}, variable{"OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1"})
	}
	if a.Spec.Batch != nil { // for a host file without slots=N; the default is all cores
		list = append(list, variable{"OMPI_MCA_orte_set_default_slots", strconv.Itoa(slotsOf(a, 0))})
	}
	if n.place.shared != "" {
		list = append(list, variable{"PWD", n.place.shared})
	}
	for _, v := range list {
		value, special := means[v.value]
		if !special {
			value = v.value
		}
		if _, own := a.Spec.Env[v.name]; !own && value != "" {
			env = append(env, v.name+"="+value)
		}
	}
	return env
}

// network returns the smallest IPv4 network that contains all members, such as 10.0.0.0/28, or "" if there is none.
// It keeps MPI off a host's unroutable networks, such as container bridges.
func network(places []jobs.MemberPlace) string {
	var all netip.Prefix
	for i := range places {
		at, err := netip.ParseAddr(places[i].Address)
		if err != nil || !at.Is4() || at.IsLoopback() {
			return ""
		}
		if i == 0 {
			all = netip.PrefixFrom(at, 32)
		}
		for !all.Contains(at) {
			all = netip.PrefixFrom(all.Addr(), all.Bits()-1).Masked()
		}
	}
	return all.String()
}

// ownFile returns a path at which an account can execute this program. It makes a copy if the original is
// inaccessible to the account or has been replaced.
func (e *Engine) ownFile(as *runas.Account) (string, error) {
	here, err := os.Stat(ownProgram())
	if err != nil {
		return "", fmt.Errorf("find this program: %w", err)
	}
	same := func(path string) bool {
		fi, err := os.Stat(path)
		return err == nil && os.SameFile(fi, here) && as.Do(func() error { return executable(path) }) == nil
	}
	if path, err := os.Executable(); err == nil && same(path) {
		return path, nil
	}
	e.copying.Lock()
	defer e.copying.Unlock()
	path := e.root.Program()
	if e.copied {
		return path, nil
	}
	if err := copyProgram(ownProgram(), path); err != nil {
		return "", fmt.Errorf("copy this program for jobs: %w", err)
	}
	e.copied = true
	return path, nil
}

func copyProgram(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	fresh := to + ".new"
	_ = os.Remove(fresh) // left by an interrupted copy
	out, err := os.OpenFile(fresh, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err = errors.Join(err, out.Chmod(0o755), out.Close()); err != nil { // Chmod bypasses the umask
		return errors.Join(err, os.Remove(fresh))
	}
	return os.Rename(fresh, to)
}
