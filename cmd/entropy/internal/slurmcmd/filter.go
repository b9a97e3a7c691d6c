package slurmcmd

import (
	"context"
	"os/user"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// filter selects jobs. Each option is a comma-separated list, and an empty list matches every job.
type filter struct {
	users, names, partitions, accounts, nodes []string

	me     bool
	states []state

	// certain makes the user filter strict, as scancel needs: it matches only jobs that are known to belong to the
	// given users. If certain is false, a tenant's name also matches that tenant's jobs, and the caller's login name
	// also matches jobs whose submitter is unknown.
	certain bool

	caller identity
}

// identity describes the user who runs the command.
type identity struct {
	logins []string // local login names and UID
	core.SessionInfo
}

// within returns the only tenant that the caller can see, or "" if the caller is not limited to one.
func (me *identity) within() string {
	return core.Principal{Role: me.Role, Level: me.Level, Tenant: me.Tenant}.Within()
}

func (s *session) identify(ctx context.Context) (me identity, err error) {
	if name := s.Env("USER"); name != "" {
		me.logins = append(me.logins, name)
	}
	if u, err := user.Current(); err == nil {
		me.logins = append(me.logins, u.Username, u.Uid)
	}
	me.SessionInfo, err = s.service.Session(ctx)
	return me, err
}

// prepare splits the lists, and returns the part of the filter that the control plane can apply.
func (f *filter) prepare(ctx context.Context, s *session) (own entropy.JobFilter, err error) {
	f.users, f.names, f.partitions, f.accounts = list(f.users...), list(f.names...), list(f.partitions...), list(f.accounts...)
	hosts, err := slurm.ExpandHosts(strings.Join(f.nodes, ","))
	if err != nil {
		return own, entropy.Errorf(entropy.CodeInvalid, "%v", err)
	}
	if f.nodes = hosts; f.me || len(f.users) > 0 {
		f.caller, err = s.identify(ctx)
	}
	return entropy.JobFilter{Name: only(f.names), Queue: only(f.partitions), Tenant: only(f.accounts), States: sources(f.states)}, err
}

// allowFolding lets the control plane collapse an array's waiting members into one list entry. It does not do so if
// each member is to be printed on its own line. Nor does it if this client filters by job name, because unnamed members
// are named after their commands, which may differ.
func (f *filter) allowFolding(s *session, own *entropy.JobFilter, each bool) {
	s.folds = !each && len(f.names) == 0
	own.Fold = !each && len(f.names) <= 1
}

// only returns the single item of a list, or "" if the list does not have exactly one.
func only(items []string) string {
	if len(items) != 1 {
		return ""
	}
	return items[0]
}

// apply removes the records that the filter does not select.
func (f *filter) apply(records []*record) []*record {
	return slices.DeleteFunc(records, func(r *record) bool { return !f.selects(r) })
}

// applyStrictly is like apply, but a login name matches only the jobs that are known to be that user's.
func (f *filter) applyStrictly(records []*record) []*record {
	strict := *f
	strict.certain = true
	return strict.apply(records)
}

func (f *filter) selects(r *record) bool {
	switch {
	case !allows(f.names, r.name), !allows(f.partitions, r.QueueName()), !allows(f.accounts, r.TenantName()):
		return false
	case len(f.states) > 0 && !slices.Contains(f.states, r.state):
		return false
	case len(f.nodes) > 0 && !slices.ContainsFunc(r.hosts(), func(h string) bool { return slices.Contains(f.nodes, h) }):
		return false
	case f.me:
		return f.mine(r)
	}
	return len(f.users) == 0 || slices.ContainsFunc(f.users, func(name string) bool {
		if slices.Contains(f.caller.logins, name) {
			return f.mine(r) || !f.certain && name == r.TenantName()
		}
		return name == r.batch().User || name == r.person() || !f.certain && name == r.TenantName()
	})
}

// mine reports whether the caller submitted a job. Users of Entropy are told apart by their
// names, because two of them may have the same login name on different machines.
func (f *filter) mine(r *record) bool {
	switch me := &f.caller; {
	case me.Role == core.RoleJob: // an actor sees only itself and its descendants
		return true
	case me.Role == core.RolePerson && r.person() != "":
		return r.person() == me.Name
	case r.batch().User != "":
		return slices.Contains(me.logins, r.batch().User) && (!f.certain || r.person() == "" || slices.Contains(me.logins, r.person()))
	default:
		return !f.certain || r.Principal == string(me.Role)+":"+me.Name
	}
}
