package fleetcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves C-3: each network problem is detected and described with advice. A healthy network produces no warnings.
func TestNetChecks(t *testing.T) {
	now := time.Now()
	worker := func(name, host, version string) entropy.WorkerInfo {
		return entropy.WorkerInfo{ID: entropy.WorkerID(name), State: jobs.WorkerAlive, Hostname: host, AgentVersion: version}
	}
	member := func(name, role string, state auth.MemberState, address, id string) auth.Member {
		return auth.Member{NodeID: id, Name: name, Role: role, State: state, Address: address, RTT: entropy.Duration(time.Millisecond), Since: now}
	}
	refused := func(at time.Time) entropy.Event {
		return entropy.Event{TS: at, Type: auth.TokenRefused, Attrs: []byte(`{"worker":"pi","reason":"a worker named pi has joined already, with another key (host attic)"}`)}
	}
	unprobed := member("a", "worker", auth.MemberAlive, "10.0.0.2:7601", "a")
	unprobed.RTT = 0
	ctl := member("lab0", "control", auth.MemberAlive, "10.0.0.1:7601", "c")
	own := worker("up", "lab0", "1")
	own.BootID, ctl.BootID = "kernel", "kernel"
	for name, c := range map[string]struct {
		checks []Check
		want   []string // substrings of the reported problems; empty if none is expected
	}{
		"well": {checkMembers([]entropy.WorkerInfo{worker("a", "h1", "1"), own},
			[]auth.Member{ctl, member("a", "worker", auth.MemberAlive, "10.0.0.2:7601", "a")}, now), nil},
		"gossip off": {checkMembers([]entropy.WorkerInfo{worker("a", "h1", "1")}, nil, now), nil},
		"port blocked": {checkMembers([]entropy.WorkerInfo{worker("a", "lab0", "1")}, []auth.Member{ctl}, now), // different hosts may share a name
			[]string{"never joined gossip", "port 7601", "UDP", "lab0"}},
		"udp blocked": {checkMembers([]entropy.WorkerInfo{worker("a", "h1", "1")}, []auth.Member{ctl, unprobed}, now.Add(time.Minute)), []string{"over TCP only", "UDP is blocked", "h1"}},
		"just joined": {checkMembers([]entropy.WorkerInfo{worker("a", "h1", "1")}, []auth.Member{ctl, unprobed}, now.Add(10*time.Second)), nil},
		"behind NAT": {checkMembers([]entropy.WorkerInfo{worker("a", "h1", "1")},
			[]auth.Member{ctl, member("a", "worker", auth.MemberFailed, "192.168.1.2:7601", "a")}, now), []string{"failed at 192.168.1.2:7601", "NAT", "--advertise", "--no-gossip"}},
		"firewall on a host": {checkMembers([]entropy.WorkerInfo{worker("a", "h1", "1")},
			[]auth.Member{ctl, member("a", "worker", auth.MemberFailed, "10.0.0.2:7601", "a")}, now), []string{"failed at 10.0.0.2:7601", "firewall", "on h1"}},
		"refused": {checkRefused([]entropy.Event{refused(now.Add(-2 * time.Hour)), refused(now.Add(-time.Minute))}, now),
			[]string{"join pi", "1m", "named pi has joined already", "--name"}},
		"refused long ago": {checkRefused([]entropy.Event{refused(now.Add(-2 * time.Hour))}, now), nil},
		"two names": {checkNames([]auth.Member{ctl, member("a", "worker", auth.MemberAlive, "x:1", "1"), member("a", "worker", auth.MemberAlive, "y:1", "2")}),
			[]string{"name a", "x:1 and y:1", "--name"}},
		"cloned disk": {checkNames([]auth.Member{ctl, member("a", "worker", auth.MemberAlive, "x:1", "1"), member("a", "worker", auth.MemberAlive, "y:1", "1")}),
			[]string{"x:1 and y:1", "reset-identity"}},
		"old name":     {checkNames([]auth.Member{ctl, member("a", "worker", auth.MemberAlive, "x:1", "1"), member("a", "worker", auth.MemberFailed, "y:1", "1")}), nil},
		"versions":     {CheckVersions("2", []entropy.WorkerInfo{worker("a", "h1", "1"), worker("b", "h2", "2")}), []string{"worker a", "version 1", "upgrade"}},
		"clock":        {CheckClock(now.Add(-time.Hour), now, 20*time.Millisecond), []string{"by 1h0m0s", "set-ntp"}},
		"clock agrees": {CheckClock(now.Add(time.Second), now, 20*time.Millisecond), nil},
	} {
		var wrong []string
		for _, x := range c.checks {
			if !x.OK {
				wrong = append(wrong, x.Subject+": "+x.Finding+" -> "+x.Advice)
			}
		}
		if len(c.want) == 0 && len(wrong) > 0 || len(c.want) > 0 && len(wrong) != 1 {
			t.Errorf("%s: %q", name, wrong)
			continue
		}
		for _, word := range c.want {
			if !strings.Contains(wrong[0], word) {
				t.Errorf("%s: %q does not say %q", name, wrong[0], word)
			}
		}
	}
}
