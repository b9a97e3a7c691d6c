package step

import (
	"bytes"
	"io"
	"os"
	"slices"
	"strings"
)

const (
	mpiWords = 16      // how many words of a command are examined
	mpiBytes = 1 << 20 // how many bytes of a file are examined; a program names its libraries near its start
)

// mpiSigns lists strings that occur in programs and Python scripts that use MPI.
var mpiSigns = []string{"\x00MPI_Init", "\x00mpi_init_", "libmpi.", "libmpich.", "_mpi.so", "import mpi4py", "from mpi4py", "-m mpi4py"}

// warnOfMPI warns if a task seems to run an MPI program, directly or through a command such as env
// or python. srun has no PMI, so each task would be rank 0 of 1.
func warnOfMPI(t *task) {
	line := strings.Join(t.Argv, " ")
	words := strings.Fields(line)
	if hasMPISign([]byte(line)) || t.usesMPI(t.Argv[0]) || len(words) > 1 && slices.ContainsFunc(words[1:min(len(words), mpiWords)], t.usesMPI) {
		warnf("the command seems to use MPI, but srun starts unconnected copies; use mpirun, or add --mpi=none if you want copies")
	}
}

// usesMPI reports whether a command-line word refers to a program or a Python script that uses MPI.
func (t *task) usesMPI(word string) bool {
	if found, err := t.lookPath(word); err == nil {
		word = found
	}
	info, err := os.Stat(t.abs(word))
	if err != nil || !info.Mode().IsRegular() || info.Mode()&0o111 == 0 && !strings.HasSuffix(word, ".py") {
		return false
	}
	f, err := os.Open(t.abs(word))
	if err != nil {
		return false
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, mpiBytes)) // if the file is unreadable, the task itself reports that
	return hasMPISign(head)
}

func hasMPISign(text []byte) bool {
	return slices.ContainsFunc(mpiSigns, func(sign string) bool { return bytes.Contains(text, []byte(sign)) })
}
