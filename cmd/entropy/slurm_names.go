package main

import (
	"path/filepath"
	"slices"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/slurmcmd"
)

// asSlurm puts the program's name before the arguments if it is that of a Slurm command.
func asSlurm(program string, args []string) []string {
	if name := filepath.Base(program); slices.Contains(slurmcmd.Names, name) {
		return append([]string{name}, args...)
	}
	return args
}
