package supervisor

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// Environment variables and files that describe a multi-node job to each member.
const (
	envRank     = "ENTROPY_RANK"
	envMembers  = "ENTROPY_MEMBERS"
	envHosts    = "ENTROPY_HOSTS"    // comma-separated HOST:PORT of all members, by rank
	envHostFile = "ENTROPY_HOSTFILE" // path of a file with one host per line
	envAddress  = "ENTROPY_ADDRESS"  // this member's address
	envPort     = "ENTROPY_PORT"     // this member's port
	hostFile    = ".hosts"           // name of the host file in TMPDIR
)

// members returns a member's environment variables, including the rendezvous variables of torchrun, PyTorch and
// similar tools. The job's own values of those take precedence.
func (n *environment) members() []string {
	a := &n.item.Assignment
	if len(a.Places) == 0 {
		return nil
	}
	hosts := make([]string, len(a.Places))
	for i := range a.Places {
		hosts[i] = a.Places[i].Endpoint()
	}
	rank, size := strconv.Itoa(a.Rank), strconv.Itoa(len(hosts))
	env := []string{envRank + "=" + rank, envMembers + "=" + size, envHosts + "=" + strings.Join(hosts, ","), envHostFile + "=" + n.place.temp + "/" + hostFile,
		envAddress + "=" + a.Places[a.Rank].Address, envPort + "=" + strconv.Itoa(a.Places[a.Rank].Port)}
	for _, v := range []variable{{"MASTER_ADDR", a.Places[0].Address}, {"MASTER_PORT", strconv.Itoa(a.Places[0].Port)},
		{"RANK", rank}, {"WORLD_SIZE", size}, {"LOCAL_RANK", "0"}, {"NODE_RANK", rank},
		{"GLOO_SOCKET_IFNAME", interfaceOf(a.Places[a.Rank].Address)}} { // Gloo defaults to the host name, which often resolves to loopback
		if _, own := a.Spec.Env[v.name]; !own && v.value != "" {
			env = append(env, v.name+"="+v.value)
		}
	}
	return env
}

// interfaceOf returns the name of the network interface that has the given address, or "".
func interfaceOf(address string) string {
	interfaces, _ := net.Interfaces() // on error, programs choose an interface themselves
	for _, in := range interfaces {
		addresses, _ := in.Addrs()
		for _, a := range addresses {
			if n, ok := a.(*net.IPNet); ok && n.IP.Equal(net.ParseIP(address)) {
				return in.Name
			}
		}
	}
	return ""
}

// writeHosts writes a member's host file in mpirun's format. Each host appears once, with one slot per member.
func (p *place) writeHosts() error {
	places := p.item.Assignment.Places
	if len(places) == 0 {
		return nil
	}
	return os.WriteFile(p.temp+"/"+hostFile, []byte(hostLines(places)), 0o644)
}

func hostLines(places []jobs.MemberPlace) string {
	slots := make(map[string]int, len(places))
	for i := range places {
		slots[places[i].Address]++
	}
	var b strings.Builder
	for i := range places {
		if n := slots[places[i].Address]; n > 0 {
			fmt.Fprintf(&b, "%s slots=%d\n", places[i].Address, n)
			delete(slots, places[i].Address)
		}
	}
	return b.String()
}
