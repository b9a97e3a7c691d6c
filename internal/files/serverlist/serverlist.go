// Package serverlist stores the URLs of a pair of control planes, one per line, so that a client
// that starts while one host is down finds the other.
package serverlist

import (
	"os"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
)

// Name is the name of the list in a worker's data directory and in an actor's temporary directory.
const Name = "entropy.servers"

// File is the path of a list.
type File string

// Read returns the URLs. A missing or unreadable file has none.
func (f File) Read() []string {
	b, _ := smallfile.Read(string(f)) // the configured address still works, and Update replaces the file
	return strings.Fields(string(b))
}

// Write replaces the file by renaming a new one over it. It never opens the old file, so it is safe in a directory that
// a job owns, where that could be a symlink.
func (f File) Write(servers []string) error {
	return atomicfile.Write(string(f), []byte(strings.Join(servers, "\n")+"\n"), 0o644)
}

// Update writes the URLs if they have changed, or removes the file if there are none.
func (f File) Update(servers []string) error {
	switch {
	case slices.Equal(f.Read(), servers):
		return nil
	case len(servers) == 0:
		return os.Remove(string(f))
	}
	return f.Write(servers)
}
