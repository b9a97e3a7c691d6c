package rsh

import (
	"cmp"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
)

// Members are the hosts that a remote shell can reach.
type Members struct {
	Own       int      // this member's rank
	Addresses []string // by rank
	Nodes     []string // their names in a batch job, by rank

	// Ask runs a shell command on another member.
	Ask func(rank int, command string, stdout io.Writer) error
}

// nameQueries lists shell commands that make a host print its own names, which other hosts may not know. They are tried
// in order, because the second may have to wait for DNS.
var nameQueries = []string{"command -p uname -n", "command -p hostname -f; command -p hostname -I"}

// find returns the rank of the member with the given host name or address.
func (m Members) find(host string) (int, error) {
	if host == "localhost" {
		return m.Own, nil
	}
	names := make([][]string, len(m.Addresses))
	for rank, address := range m.Addresses {
		if host == Name(rank) || m.Nodes != nil && host == m.Nodes[rank] || rank != m.Own && host == address {
			return rank, nil
		}
		if names[rank] = []string{address}; m.Nodes != nil {
			names[rank] = append(names[rank], m.Nodes[rank])
		}
	}
	for queries := nameQueries; ; queries = queries[1:] {
		if rank, err := m.match(host, names); rank >= 0 || err != nil {
			return rank, err
		}
		if len(queries) == 0 {
			return 0, fmt.Errorf("%s is not a member of this job; use a member's host name or address, or %s to %s", host, Name(0), Name(len(names)-1))
		}
		if err := m.query(queries[0], names); err != nil {
			return 0, err
		}
	}
}

// match returns the rank of the member that has host among its names, with or without the domain, or -1 if there is
// none. It returns an error if members at different addresses match.
func (m Members) match(host string, names [][]string) (int, error) {
	same := func(name string) bool {
		short, _, _ := strings.Cut(name, ".")
		return strings.EqualFold(host, name) || strings.EqualFold(host, short)
	}
	if slices.Contains(names[m.Own], host) { // other members may share this host
		return m.Own, nil
	}
	found := -1
	for rank := range names {
		switch {
		case !slices.ContainsFunc(names[rank], same):
		case found < 0:
			found = rank
		case m.Addresses[found] != m.Addresses[rank]:
			return 0, fmt.Errorf("%s names both %s and %s; use their addresses", host, Name(found), Name(rank))
		}
	}
	return found, nil
}

// query runs a command on every member, and appends the words of its output to names[rank].
func (m Members) query(command string, names [][]string) error {
	errs := make([]error, len(names))
	var asking sync.WaitGroup
	for rank := range names {
		asking.Go(func() {
			var out strings.Builder
			if rank == m.Own {
				text, _ := exec.Command("/bin/sh", "-c", command).Output() // not every system has these options
				out.Write(text)
			} else {
				errs[rank] = m.Ask(rank, command, &out)
			}
			names[rank] = append(names[rank], strings.Fields(out.String())...)
		})
	}
	asking.Wait()
	return cmp.Or(errs...)
}
