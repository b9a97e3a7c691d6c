package fleetcmd

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// Check is one finding of the network check.
type Check struct {
	Subject string `json:"subject"`
	OK      bool   `json:"ok"`
	Finding string `json:"finding"`
	Advice  string `json:"advice,omitempty"` // suggested fix; empty if the check passed
}

const netCheckLong = `Diagnose network problems between nodes by comparing worker heartbeats with gossip. It finds:

  - nodes whose gossip traffic is blocked, entirely or only for UDP
  - nodes that advertise an unreachable address
  - duplicate worker names
  - workers that were recently refused when joining
  - version mismatches, and clock skew on this machine

Jobs still run without gossip, but lost workers are then detected only when their leases
expire. The exit code is 1 if a problem is found.`

func netCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "check", Short: "Diagnose network problems between nodes", Long: netCheckLong, Args: cli.Argument(0, 0, "")}
	a.Command(c, func(ctx context.Context, _ []string) error { return netCheck(ctx, a) })
	return a.Group(&cobra.Command{Use: "net", Short: "Check the network between nodes"}, c)
}

func netCheck(ctx context.Context, a *cli.App) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	status, err := service.Status(ctx)
	if err != nil {
		return err
	}
	workers, err := service.Workers(ctx)
	if err != nil {
		return err
	}
	asked := a.Now()
	known, err := service.Members(ctx)
	if err != nil {
		return err
	}
	checks := append(CheckClock(known.Now, asked, a.Now().Sub(asked)), checkMembers(workers, known.Members, known.Now)...)
	checks = append(checks, checkNames(known.Members)...)
	checks = append(checks, checkRefused(refusals(ctx, service), known.Now)...)
	checks = append(checks, CheckVersions(status.Version, workers)...)
	if err := cli.List(a, checks, checkTable); err != nil {
		return err
	}
	for _, c := range checks {
		if !c.OK {
			return cli.Outcome{Code: cli.ExitError}
		}
	}
	return nil
}

func checkTable(checks []Check) *cli.Table {
	t := new(cli.Table)
	t.Row("", "SUBJECT", "FINDING")
	for _, c := range checks {
		mark := "ok"
		if !c.OK {
			mark = "!!"
		}
		t.Row(mark, c.Subject, c.Finding)
		if c.Advice != "" {
			t.Row("", "", "-> "+c.Advice)
		}
	}
	return t
}

// clockSlack is the largest clock skew that passes the check.
const clockSlack = 2 * time.Second

// CheckClock compares the local clock with the control plane's. Its arguments are the time that the control plane
// reported, the local time at which the request was sent, and the round-trip time.
func CheckClock(theirs, asked time.Time, took time.Duration) []Check {
	off := asked.Add(took / 2).Sub(theirs)
	if off.Abs() <= clockSlack+took/2 {
		return []Check{{"clock", true, fmt.Sprintf("in sync with the control plane; round trip %s", took.Round(100*time.Microsecond)), ""}}
	}
	return []Check{{"clock", false, fmt.Sprintf("this machine's clock differs from the control plane's by %s", off.Round(time.Second)),
		"run timedatectl set-ntp true on both machines; discovery fails for a worker whose clock is more than two minutes off"}}
}

// checkMembers compares heartbeats with gossip, worker by worker.
func checkMembers(workers []entropy.WorkerInfo, members []auth.Member, now time.Time) []Check {
	if len(members) == 0 {
		return []Check{{"gossip", true, "disabled on the control plane: lost workers are detected only when their leases expire", ""}}
	}
	var out []Check
	for _, w := range workers {
		if w.State == jobs.WorkerAlive {
			out = append(out, checkMember(w, members, now))
		}
	}
	return out
}

// checkMember checks the gossip state of a worker whose heartbeats are arriving.
func checkMember(w entropy.WorkerInfo, members []auth.Member, now time.Time) Check {
	m, control := newest(members, string(w.ID)), members[0] // control planes come first
	_, port, _ := net.SplitHostPort(control.Address)
	subject := "worker " + string(w.ID)
	switch {
	case m == nil && w.BootID != "" && w.BootID == control.BootID:
		return Check{subject, true, "runs on the control plane's machine and does not need gossip", ""}
	case m == nil:
		return Check{subject, false, "heartbeats arrive, but it has never joined gossip",
			"check the firewall: open port " + port + " of " + control.Address + " for TCP and UDP from " +
				cli.Dash(cli.Printable(w.Hostname)) + ", unless the worker was started with --no-gossip"}
	case m.State == auth.MemberAlive && m.RTT == 0 && now.Sub(m.Since) > probedWithin(len(members)):
		return Check{subject, false, "gossip member at " + m.Address + ", but over TCP only: UDP is blocked",
			"open that port for UDP in both directions on " + cli.Dash(cli.Printable(w.Hostname)) +
				" and on any firewall in between; until then, failure detection is slower"}
	case m.State == auth.MemberAlive && m.RTT == 0:
		return Check{subject, true, "gossip member at " + m.Address + "; it has not answered a direct probe yet", ""}
	case m.State == auth.MemberAlive:
		return Check{subject, true, "gossip member at " + m.Address + ", round trip " + m.RTT.D().Round(10*time.Microsecond).String(), ""}
	}
	out := Check{subject, false, "heartbeats arrive, but gossip reports it as " + string(m.State) + " at " + m.Address, ""}
	if aloneOnSubnet(m, members) {
		out.Advice = "no other node is on that network, so the worker is behind NAT or its address is wrong; " +
			"set --advertise to an address that other nodes can reach, or use --no-gossip behind NAT"
	} else {
		out.Advice = "other nodes on that network are reachable, so check the firewall: open that port for UDP and TCP on " +
			cli.Dash(cli.Printable(w.Hostname)) + "; if the address is wrong, set --advertise"
	}
	return out
}

// probedWithin returns the time by which every member should have answered a direct probe. A node probes the others
// in turn, one per interval of at most 5 s.
func probedWithin(members int) time.Duration {
	return 20*time.Second + time.Duration(members)*5*time.Second
}

// aloneOnSubnet reports whether no live member shares m's subnet, which is assumed to be a /24 for IPv4 and a /64 for IPv6.
func aloneOnSubnet(m *auth.Member, members []auth.Member) bool {
	network := func(address string) netip.Prefix {
		at, err := netip.ParseAddrPort(address)
		if err != nil {
			return netip.Prefix{}
		}
		bits := 64
		if at.Addr().Unmap().Is4() {
			bits = 24
		}
		p, _ := at.Addr().Unmap().Prefix(bits) // bits is valid for the address family
		return p
	}
	return !slices.ContainsFunc(members, func(x auth.Member) bool {
		return x.State == auth.MemberAlive && network(x.Address) == network(m.Address)
	})
}

// newest returns the live member with the given worker name, or else the one whose state changed last.
func newest(members []auth.Member, name string) *auth.Member {
	var found *auth.Member
	for i := range members {
		m := &members[i]
		if m.Role != "worker" || m.Name != name {
			continue
		}
		if found == nil || found.State != auth.MemberAlive && (m.State == auth.MemberAlive || m.Since.After(found.Since)) {
			found = m
		}
	}
	return found
}

// checkNames reports live workers that share a name, and those that share a node ID because a data directory was
// cloned.
func checkNames(members []auth.Member) []Check {
	names, ids := map[string][]string{}, map[string][]string{}
	for _, m := range members {
		if m.State == auth.MemberAlive && m.Role == "worker" {
			names[m.Name] = append(names[m.Name], m.Address)
			ids[m.NodeID] = append(ids[m.NodeID], m.Address)
		}
	}
	var out []Check
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		if at := ids[id]; len(at) > 1 {
			out = append(out, Check{"identity", false, "the same worker identity is in use at " + strings.Join(at, " and "),
				"one disk is a clone of the other: stop the clone's worker, run entropy worker reset-identity there, and join it with a unique --name"})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if at := names[name]; len(at) > 1 && len(out) == 0 {
			out = append(out, Check{"name " + name, false, "used by the workers at " + strings.Join(at, " and "), "start one of them with a different --name"})
		}
	}
	return out
}

// maxRefusalTokens is how many of the newest join tokens are checked for refused joins.
const maxRefusalTokens = 20

// refusals returns the events for refused joins. It returns nil if the caller is not an admin.
func refusals(ctx context.Context, service cli.Client) []entropy.Event {
	tokens, err := service.Tokens(ctx)
	if err != nil {
		return nil
	}
	tokens = slices.DeleteFunc(tokens, func(t auth.TokenInfo) bool { return t.Role != core.RoleJoin })
	var all []entropy.Event
	for _, t := range tokens[max(0, len(tokens)-maxRefusalTokens):] {
		page, err := service.Events(ctx, entropy.EventFilter{Entity: "token:" + t.ID, Type: auth.TokenRefused})
		if err == nil {
			all = append(all, page.Events...)
		}
	}
	return all
}

// maxRefusalAge is the maximum age of a reported refusal. A refused worker keeps retrying, so an older refusal
// means that the problem is gone.
const maxRefusalAge = 15 * time.Minute

// checkRefused reports each recently refused worker once, with the latest reason.
func checkRefused(events []entropy.Event, now time.Time) []Check {
	last := map[string]Check{}
	for _, e := range events {
		var use auth.TokenUse
		if json.Unmarshal(e.Attrs, &use) != nil || now.Sub(e.TS) > maxRefusalAge {
			continue
		}
		name := cli.Printable(string(use.Worker))
		last[name] = Check{"join " + name, false, "a worker with this name was refused " + cli.Age(&e.TS, now) + " ago: " + cli.Printable(use.Reason),
			"see that worker's log; use a different --name if the name is taken, or a new token if the token is used up"}
	}
	var out []Check
	for _, name := range slices.Sorted(maps.Keys(last)) {
		out = append(out, last[name])
	}
	return out
}

// CheckVersions reports live workers whose version differs from the control plane's.
func CheckVersions(version string, workers []entropy.WorkerInfo) []Check {
	var out []Check
	for _, w := range workers {
		if w.State == jobs.WorkerAlive && w.AgentVersion != version {
			out = append(out,
				Check{"worker " + string(w.ID), false, "runs version " + cli.Dash(cli.Printable(w.AgentVersion)) + ", but the control plane runs " + cli.Dash(version),
					"upgrade the older of the two; a worker can be upgraded while its jobs keep running"})
		}
	}
	return out
}
