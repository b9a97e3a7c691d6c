package supervisor

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// What a member of a job on several hosts is told of the others.
const (
	envRank     = "ENTROPY_RANK"
	envMembers  = "ENTROPY_MEMBERS"
	envHosts    = "ENTROPY_HOSTS"    // HOST:PORT of each, by rank, with commas between them
	envHostFile = "ENTROPY_HOSTFILE" // the hosts, a line each
	envAddress  = "ENTROPY_ADDRESS"  // its own
	envPort     = "ENTROPY_PORT"     // its own
	hostFile    = "hosts"            // in its TMPDIR
)

// members returns the variables of a member, and those by which torchrun, PyTorch and others
// find each other. What the job sets itself goes first.
func (r *run) members() []string {
	a := &r.item.Assignment
	if len(a.Places) == 0 {
		return nil
	}
	hosts := make([]string, len(a.Places))
	for i := range a.Places {
		hosts[i] = a.Places[i].Endpoint()
	}
	rank, size := strconv.Itoa(a.Rank), strconv.Itoa(len(hosts))
	env := []string{envRank + "=" + rank, envMembers + "=" + size, envHosts + "=" + strings.Join(hosts, ","), envHostFile + "=" + r.temp + "/" + hostFile,
		envAddress + "=" + a.Places[a.Rank].Address, envPort + "=" + strconv.Itoa(a.Places[a.Rank].Port)}
	for _, v := range []variable{{"MASTER_ADDR", a.Places[0].Address}, {"MASTER_PORT", strconv.Itoa(a.Places[0].Port)},
		{"RANK", rank}, {"WORLD_SIZE", size}, {"LOCAL_RANK", "0"}, {"NODE_RANK", rank},
		{"GLOO_SOCKET_IFNAME", interfaceOf(a.Places[a.Rank].Address)}} { // Gloo would go by the host's name, which often means loopback
		if _, own := a.Spec.Env[v.name]; !own && v.value != "" {
			env = append(env, v.name+"="+v.value)
		}
	}
	return env
}

// interfaceOf returns the name of the network interface that has an address, or "".
func interfaceOf(address string) string {
	interfaces, _ := net.Interfaces() // without them, programs choose by themselves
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

// writeHosts writes the host file of a member, as mpirun reads it: a host that has several
// members is there once, with as many slots.
func (r *run) writeHosts() error {
	places := r.item.Assignment.Places
	if len(places) == 0 {
		return nil
	}
	return os.WriteFile(r.temp+"/"+hostFile, []byte(hostLines(places)), 0o644)
}

func hostLines(places []entropy.MemberPlace) string {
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
