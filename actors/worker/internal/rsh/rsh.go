// Package rsh reads the command line that a launcher such as mpirun passes to its remote shell,
// and records what became of the remote commands.
package rsh

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// Name returns the name of a member in the host files of launchers.
func Name(rank int) string { return "member-" + strconv.Itoa(rank) }

// Parse reads the arguments of ssh: options, which are ignored, a host, and the words of a shell
// command. Addresses are those of the job's members, and own is the rank of this one.
func Parse(args, addresses []string, own int) (rank int, command string, err error) {
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		args = args[1:]
	}
	if len(args) < 2 {
		return 0, "", errors.New("usage: HOST COMMAND")
	}
	host := args[0][strings.IndexByte(args[0], '@')+1:]
	for rank, address := range addresses {
		if rank != own && (host == Name(rank) || host == address) {
			return rank, strings.Join(withAddress(args[1:], addresses[own]), " "), nil
		}
	}
	return 0, "", fmt.Errorf("%s is not another member of this job; the other members are %s to %s", args[0], Name(1), Name(len(addresses)-1))
}

// withAddress replaces this host's name in words of the form NAME:PORT. The other hosts may not know it.
func withAddress(words []string, address string) []string {
	name, err := os.Hostname()
	if err != nil || address == "" {
		return words
	}
	words = slices.Clone(words)
	for i, word := range words {
		if port, ok := strings.CutPrefix(word, name+":"); ok {
			words[i] = address + ":" + port
		}
	}
	return words
}
