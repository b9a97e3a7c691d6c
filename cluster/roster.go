package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
)

// Event reports that a node joined, left or failed: the first live process with its role and name appeared, or the last
// one disappeared. A node that restarts before its old process is declared dead causes no event.
type Event struct {
	State  auth.MemberState
	Member auth.Member // a copy
}

// sighting is one memberlist notification about one process of a node.
type sighting struct {
	observer string // the local memberlist instance that sent it, or "" if it comes from failUnseen
	instance string
	meta     announcement
	address  string
	gone     bool
	rtt      time.Duration // round-trip time of a probe; if set, nothing else is updated
}

// absentKept and absentFor limit how many departed members are kept, and for how long. They stay listed, and the
// addresses of failed ones are retried.
const (
	absentKept = 1000
	absentFor  = 24 * time.Hour
)

// roster tracks live and departed members by memberlist instance. It does no I/O and reads no clock; callers pass in the time.
type roster struct {
	members map[string]*auth.Member
	leaving map[string]bool
}

func newRoster() *roster {
	return &roster{members: make(map[string]*auth.Member), leaving: make(map[string]bool)}
}

// see applies a memberlist notification to the roster, and returns the resulting event, if any.
func (r *roster) see(s sighting, now time.Time) (Event, bool) {
	m := r.members[s.instance]
	switch {
	case s.rtt > 0:
		if m != nil {
			m.RTT = entropy.Duration(s.rtt)
		}
		return Event{}, false
	case s.gone && (m == nil || m.State != auth.MemberAlive):
		return Event{}, false
	case s.gone:
		return r.end(m, s, now)
	}
	known := m != nil && m.State == auth.MemberAlive
	first := !known && r.alive(s.meta.Role, s.meta.Name) == 0
	r.members[s.instance] = &auth.Member{NodeID: s.meta.ID, Name: s.meta.Name, Role: s.meta.Role, State: auth.MemberAlive, Address: s.address,
		API: s.meta.API, Version: s.meta.Version, BootID: s.meta.BootID, Instance: s.instance, Since: now}
	next := r.members[s.instance]
	if known {
		next.Since, next.RTT = m.Since, m.RTT
	}
	if s.meta.Leaving {
		r.leaving[s.instance] = true
	}
	r.forget(s.meta.Role, s.meta.Name, now)
	return Event{State: auth.MemberAlive, Member: *next}, first
}

// end records that an instance is gone.
func (r *roster) end(m *auth.Member, s sighting, now time.Time) (Event, bool) {
	m.State, m.Since, m.RTT = auth.MemberFailed, now, 0
	if r.leaving[s.instance] || s.meta.Leaving {
		m.State = auth.MemberLeft
	}
	delete(r.leaving, s.instance)
	e := Event{State: m.State, Member: *m}
	others := r.alive(m.Role, m.Name)
	r.forget(m.Role, m.Name, now)
	return e, others == 0
}

// alive counts the live instances with a role and name. There can be two if a node restarted before its old process was
// declared dead, or if two machines share a name or a cloned disk.
func (r *roster) alive(role, name string) int {
	n := 0
	for _, m := range r.members {
		if m.Role == role && m.Name == name && m.State == auth.MemberAlive {
			n++
		}
	}
	return n
}

// forget drops departed instances that have expired or been replaced by a live one of the same name. If too many
// remain, it drops the oldest.
func (r *roster) forget(role, name string, now time.Time) {
	living := r.alive(role, name) > 0
	var absent []*auth.Member
	for id, m := range r.members {
		switch {
		case m.State == auth.MemberAlive:
		case living && m.Role == role && m.Name == name, now.Sub(m.Since) > absentFor:
			delete(r.members, id)
		default:
			absent = append(absent, m)
		}
	}
	if over := len(absent) - absentKept; over > 0 {
		slices.SortFunc(absent, func(a, b *auth.Member) int { return a.Since.Compare(b.Since) })
		for _, m := range absent[:over] {
			delete(r.members, m.Instance)
		}
	}
}

// list returns copies of the members: control planes first, then by name.
func (r *roster) list() []auth.Member {
	all := make([]auth.Member, 0, len(r.members))
	for _, m := range r.members {
		all = append(all, *m)
	}
	slices.SortFunc(all, func(a, b auth.Member) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Instance, b.Instance))
	})
	return all
}
