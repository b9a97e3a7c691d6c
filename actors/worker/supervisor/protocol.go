package supervisor

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// protocolVersion must match between agent and supervisor. Adding fields does not require a new version.
const protocolVersion = 1

// maxFrame is the size limit of a message, in bytes. It fits a request to start MaxBatch jobs with the largest specs.
const maxFrame = 1 << 30

// The operations of the protocol between agent and supervisor. Each request gets one reply.
const (
	opHello     = "hello"
	opStart     = "start"
	opGrants    = "grants"
	opShorten   = "shorten"
	opTimeLimit = "time_limit"
	opStop      = "stop"
	opSignal    = "signal"
	opProcesses = "processes"
	opOwner     = "owner"
	opRenew     = "renew"
	opHeld      = "held"
	opGPUs      = "gpus"
	opProceed   = "proceed"
	opExits     = "exits"
	opEnds      = "ends"
	opAmend     = "amend"
	opDecide    = "decide"
	opShutdown  = "shutdown"
	opLonely    = "lonely"
	opTell      = "tell"
	opTry       = "try"
	opMemory    = "memory"
	opAttach    = "attach" // after the reply, the connection carries tunnel frames
	opExec      = "exec"   // likewise
)

// message is a request or its answer, which has the same ID.
type message struct {
	ID    uint64          `json:"id"`
	Op    string          `json:"op,omitempty"`
	Body  json.RawMessage `json:"body,omitempty"`
	Error *entropy.Error  `json:"error,omitempty"`
}

// Hello is the supervisor's handshake: its identity, state and capabilities.
type Hello struct {
	Protocol int    `json:"protocol"`
	Version  string `json:"version"` // release of the worker that started it
	PID      int    `json:"pid"`
	SpoolID  string `json:"spool_id"`
	Running  int    `json:"running"`
	Jobs     string `json:"jobs"`  // its directory for jobs that run under other accounts, if any
	Level    int    `json:"level"` // its core.Level

	// Terms describes the running jobs, for an agent that adopts them. Terms and Ceiling are pointers so that Hello
	// stays comparable.
	Terms *map[entropy.AssignmentID]Terms `json:"terms,omitempty"`

	// Ceiling is the highest hard limit that the supervisor can give to jobs, by resource number.
	Ceiling *[]uint64 `json:"ceiling,omitempty"`
}

type startBody struct {
	Items []StartItem `json:"items"`
}

type startReply struct {
	Errors []*entropy.Error `json:"errors"`
}

type stopBody struct {
	Stop []jobs.StopDirective `json:"stop"`
}

type renewBody struct {
	IDs   []entropy.AssignmentID `json:"ids"`
	Trust time.Duration          `json:"trust"`
}

type shortenBody struct {
	ID    entropy.AssignmentID `json:"id"`
	Trust time.Duration        `json:"trust"`
}

type heldBody struct {
	Wait time.Duration `json:"wait"` // how long the engine may take to answer
}

type heldReply struct {
	Held []entropy.Held `json:"held"`
}

type lonelyReply struct {
	Lonely []Lonely `json:"lonely"`
}

type attachBody struct {
	AssignmentID entropy.AssignmentID `json:"assignment_id"`
}

type exitsBody struct {
	After uint64        `json:"after"`
	Limit int           `json:"limit"`
	Wait  time.Duration `json:"wait"`
	Delay time.Duration `json:"delay,omitempty"` // see spool.Spool.Gather
}

type endsBody struct {
	After uint64 `json:"after"`
}

type endsReply struct {
	IDs  []entropy.AssignmentID `json:"ids"`
	Last uint64                 `json:"last"`
}

type exitsReply struct {
	Exits []spool.Exit `json:"exits"`
}

type decideBody struct {
	Decisions []spool.Decision `json:"decisions"`
}

// writeMessage writes a message as length-prefixed JSON. It copies the body without validating it.
func writeMessage(w io.Writer, m *message) error {
	head, err := json.Marshal(message{ID: m.ID, Op: m.Op, Error: m.Error})
	if err != nil {
		return err
	}
	const name = `,"body":`
	b := append(make([]byte, 4, 4+len(head)+len(name)+len(m.Body)), head...)
	if len(m.Body) > 0 {
		b = append(append(append(b[:len(b)-1], name...), m.Body...), '}')
	}
	if len(b)-4 > maxFrame {
		return fmt.Errorf("the message has %d bytes, at most %d are allowed", len(b)-4, maxFrame)
	}
	binary.LittleEndian.PutUint32(b, uint32(len(b)-4))
	_, err = w.Write(b)
	return err
}

// readMessage reads what writeMessage sent.
func readMessage(r io.Reader) (message, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return message{}, err
	}
	n := binary.LittleEndian.Uint32(size[:])
	if n > maxFrame {
		return message{}, fmt.Errorf("the message has %d bytes, at most %d are allowed", n, maxFrame)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return message{}, err
	}
	if m := (message{}); skim.Object(b, m.set) {
		return m, nil
	}
	var m message
	return m, json.Unmarshal(b, &m)
}

// set decodes one field of a message's JSON object, for the fast path of readMessage. It returns false for a field that
// it does not handle, such as "error", which makes readMessage use the full decoder.
func (m *message) set(name, value []byte) bool {
	switch string(name) {
	case "id":
		return json.Unmarshal(value, &m.ID) == nil
	case "op":
		return skim.String(value, &m.Op)
	case "body":
		m.Body = value
		return true
	}
	return false
}

// withSocket calls f with a path to the state directory's socket that fits the kernel's length limit (104 bytes on
// some systems), however long the directory's path is.
func withSocket(state string, f func(path string) error) error {
	return withShortName(state, func(dir string) error { return f(dir + "/supervisor.sock") })
}

// withLink calls f with a temporary symlink to dir.
func withLink(dir string, f func(name string) error) error {
	at, err := os.MkdirTemp("/tmp", "entropy-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(at)
	if err := os.Symlink(dir, at+"/d"); err != nil {
		return err
	}
	return f(at + "/d")
}
