package step

import (
	"bytes"
	"cmp"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
)

// An MPI library asks its launcher for the other processes, by the protocol PMI (MPICH and its relatives) or PMIx
// (Open MPI). Without a launcher, each task would silently run as rank 0 of 1. srun implements neither protocol, but it
// tells the tasks where to connect, and ends the step if one does. That works through any wrapper or interpreter, and
// leaves programs alone that only link MPI. An mpirun inside a task replaces the variables with its own.

const (
	mpiRefusal = "srun: error: the command uses MPI, but srun cannot connect its tasks; start it with mpirun. " +
		"For independent copies, use srun --mpi=none, followed by env -u SLURM_STEP_ID for Open MPI 4"

	mpiNamespace = "entropy-srun-" // followed by the key
	// mpiGreeting limits the first message of a connection, in bytes. A PMIx greeting includes a credential.
	mpiGreeting = 4096
	// mpiGreetingTimeout is how long a connection may take to send the key.
	mpiGreetingTimeout = time.Minute
)

// mpiDetector reports that a task of a step has called MPI_Init. The zero value never does.
type mpiDetector struct {
	called   chan struct{} // receives a value after a call
	closed   chan struct{}
	listener net.Listener
	key      string // both protocols send it first, which tells a task from any other client
}

// detectMPI points the tasks on this node at a new detector. If there are none, the other nodes connect over the network.
func (j *Job) detectMPI(tasks []*task) *mpiDetector {
	host, watched := "127.0.0.1", slices.DeleteFunc(slices.Clone(tasks), func(t *task) bool { return t.rank != j.Rank })
	if len(watched) == 0 {
		host, watched = cmp.Or(j.Nodes[j.Rank].Address, host), tasks
	}
	listener, err := net.Listen("tcp4", net.JoinHostPort(host, "0"))
	if err != nil {
		warnf("cannot check whether the command uses MPI, which needs mpirun: %v", err)
		return new(mpiDetector)
	}
	d := &mpiDetector{make(chan struct{}, 1), make(chan struct{}), listener, strconv.Itoa(1e9 + rand.IntN(1e9))} // PMI_ID is a C int
	for _, t := range watched {
		maps.Copy(t.Env, mpiVariables(listener.Addr().String(), d.key, t.id))
	}
	go d.serve()
	return d
}

func mpiVariables(address, key string, rank int) map[string]string {
	return map[string]string{"PMI_PORT": address, "PMI_ID": key,
		"PMIX_SERVER_URI21": "srun.0;tcp4://" + address, "PMIX_NAMESPACE": mpiNamespace + key, "PMIX_RANK": strconv.Itoa(rank),
		"MPIR_CVAR_PMI_VERSION": "1"} // MPICH 5 refuses to choose between the protocols
}

// dropOuterDetector removes the variables that an enclosing step has set for its own tasks.
func dropOuterDetector(env map[string]string) {
	if strings.HasPrefix(env["PMIX_NAMESPACE"], mpiNamespace) {
		for name := range mpiVariables("", "", 0) {
			delete(env, name)
		}
	}
}

func (d *mpiDetector) serve() {
	for {
		conn, err := d.listener.Accept()
		if err == nil {
			go d.readGreeting(conn)
			continue
		}
		select {
		case <-d.closed:
			return
		case <-time.After(time.Second): // out of file descriptors
		}
	}
}

// readGreeting looks for the key. A task gets no reply, so it waits in MPI_Init until srun ends it.
func (d *mpiDetector) readGreeting(conn net.Conn) {
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(mpiGreetingTimeout)) // fails only on a closed connection
	greeting := make([]byte, mpiGreeting)
	for size := 0; !bytes.Contains(greeting, []byte(d.key)); {
		n, err := conn.Read(greeting[size:])
		if size += n; err != nil || n == 0 {
			return
		}
	}
	retry.Wake(d.called)
	<-d.closed
}

func (d *mpiDetector) close() {
	if d.listener != nil {
		close(d.closed)
		d.listener.Close()
	}
}
