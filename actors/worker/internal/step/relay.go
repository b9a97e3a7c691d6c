package step

import (
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/guest"
)

// Only the job's first node can requeue it, and the other nodes cannot connect to that one. To relay their requests,
// srun runs relayListen on each of the step's other nodes. That shell blocks on a FIFO, and exits when "scontrol
// requeue" opens the FIFO. Seeing it exit, srun records the request on the first node and runs relayConfirm to tell
// scontrol. A shell that is still waiting ends with srun's connection.
const (
	relayListen  = `echo; : <"$` + EnvDir + `/relay"`
	relayConfirm = `: >"$` + EnvDir + `/requeue"`

	relayTimeout = 20 * time.Second
	relayPoll    = 20 * time.Millisecond
)

// relayRequeues relays requeue requests from the other nodes that have tasks, until the process exits. The returned
// function waits until the connections to those nodes are established. Call it before exiting, or a node may log an
// aborted handshake.
func (j *Job) relayRequeues(tasks []*task) (wait func()) {
	var connecting sync.WaitGroup
	served := map[int]bool{j.Rank: true}
	for _, t := range tasks {
		if !served[t.rank] && !j.NoRequeue {
			served[t.rank] = true
			connecting.Add(1)
			go j.relay(t.rank, sync.OnceFunc(connecting.Done))
		}
	}
	return connecting.Wait
}

func (j *Job) relay(rank int, connected onWrite) {
	defer connected()
	run := func(script string) bool {
		code, err := guest.Run(j.Pass, rank, guest.Command{Shell: script, Auxiliary: true, Stdin: strings.NewReader(""), Stdout: connected, Stderr: io.Discard})
		return err == nil && code == 0
	}
	if run(relayListen) && j.markRequeue() == nil { // on failure, scontrol gets no confirmation and reports that
		run(relayConfirm)
	}
}

// onWrite is a writer that calls the function and discards the data.
type onWrite func()

// Write implements io.Writer.
func (f onWrite) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

// callRelay asks the first node to requeue the job, and waits for its confirmation.
func (j *Job) callRelay() error {
	for deadline := time.Now().Add(relayTimeout); !j.WantsRequeue(); time.Sleep(relayPoll) {
		if time.Now().After(deadline) {
			return errors.New("the job's first node has not confirmed the requeue; call scontrol requeue in the script, or in a task of a running srun")
		}
		if f, err := os.OpenFile(j.Dir+"/relay", os.O_WRONLY|syscall.O_NONBLOCK, 0); err == nil { // fails until the relay shell opens the FIFO
			f.Close()
		}
	}
	return nil
}
