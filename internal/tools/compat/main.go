// Command compat lists the changes between two source trees of a Go module that can break
// a program written for the older one. scripts/compat runs it.
//
// Usage:
//
//	compat OLD... NEW
//
// It checks every importable package of each OLD, and prints one line for each break: OLD,
// a tab and the change. The exit status is 0 if the comparison ran, whether or not it found breaks.
//
// The rules are those of golang.org/x/exp/apidiff. That package cannot be used here because
// it compares one package at a time: when a type moves to another package and leaves an
// alias behind, it reports every use as changed and no longer checks the type's fields and
// methods. This command follows aliases through the whole module. It is also stricter: it
// reports a method added to any interface, and any change of an underlying numeric type.
//
// It does not check struct tags, unkeyed struct literals, or files for other platforms.
package main

import (
	"fmt"
	"io"
	"os"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: compat OLD... NEW")
		os.Exit(2)
	}
	last := len(os.Args) - 1
	if err := run(os.Stdout, os.Args[1:last], os.Args[last]); err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

func run(w io.Writer, oldDirs []string, newDir string) error {
	old, after, err := openTrees(oldDirs, newDir)
	if err != nil {
		return err
	}
	for _, before := range old {
		breaks, err := diff(before, after)
		if err != nil {
			return err
		}
		for _, line := range breaks {
			fmt.Fprintf(w, "%s\t%s\n", before.dir, line)
		}
	}
	return nil
}
