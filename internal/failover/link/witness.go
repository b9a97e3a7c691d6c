package link

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// witnessIdleTimeout is how long a witness waits for a plane before it connects again.
const witnessIdleTimeout = 5 * time.Second

// Witness runs on a worker and decides which control plane of a pair may continue alone. Like the rest of the
// worker, it makes only outbound connections.
type Witness struct {
	// Discover lets the witness search the local networks for a plane that does not answer. Set it before Run.
	Discover bool

	path, name string
	log        *slog.Logger
	changed    chan struct{}

	saving sync.Mutex // held while the record is written; mu is not, because the disk may hang

	mu      sync.Mutex
	record  witnessRecord
	unsaved bool      // the witness order or an acknowledged position has changed since the last write
	saved   time.Time // the last successful write
	failed  error     // the error of the last write
}

// OpenWitness returns the named worker's witness, with its record loaded from path.
func OpenWitness(path, name string, log *slog.Logger) (*Witness, error) {
	record, err := readWitnessRecord(path)
	return &Witness{path: path, name: name, log: log, changed: make(chan struct{}, 1), record: record}, err
}

// Order applies o, the instruction in a heartbeat reply that makes this worker the witness and gives it the planes'
// addresses and the keys. o is nil if the worker is not the witness.
func (w *Witness) Order(o *core.WitnessOrder) {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.record.Order
	if reflect.DeepEqual(old, o) || o != nil && len(o.Key) != ed25519.SeedSize {
		return
	}
	w.record.Order, w.unsaved = o, true
	w.log.Info("this worker's role in failover has changed", "witness", o != nil)
	retry.Wake(w.changed)
}

// Run connects to the planes in the current order and answers their questions until ctx is done.
func (w *Witness) Run(ctx context.Context) {
	for ctx.Err() == nil {
		w.mu.Lock()
		o, unsaved := w.record.Order, w.unsaved
		w.mu.Unlock()
		if o != nil || unsaved {
			_ = w.save(nil) // w.problem reports a failure to the planes
		}
		w.serve(ctx, o)
	}
}

func (w *Witness) serve(ctx context.Context, o *core.WitnessOrder) {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if o != nil {
		all.Go(func() { w.keepSaved(ctx) })
		all.Go(func() { (&witnessLinks{witness: w, order: o}).run(ctx) })
	}
	select {
	case <-w.changed:
	case <-ctx.Done():
	}
}

// WitnessHello is the first message of a witness.
type WitnessHello struct {
	Witness string `json:"witness"`        // the worker's name
	Boot    string `json:"boot,omitempty"` // the boot ID of the sender's host
}

// Question is the message with which a plane polls the witness.
type Question struct {
	failover.Claim
	Acked failover.Mark `json:"acked,omitzero"` // a position that both planes have reached
}

// Answer is the witness's reply to a [Question].
type Answer struct {
	failover.Grant
	Acked   failover.Mark `json:"acked,omitzero"`    // the highest position that a plane has reported as reached by both
	Problem string        `json:"problem,omitempty"` // why the witness is currently unable to record a decision
}

// answer answers a plane's questions until the link fails.
func (w *Witness) answer(c *Conn, o *core.WitnessOrder) (err error) {
	boot, _ := boottime.BootID() // used only for a warning
	for err = c.Send(WitnessHello{w.name, boot}); err == nil; {
		var q Question
		c.Within(witnessIdleTimeout)
		if err = c.Receive(&q); err == nil {
			err = c.Send(w.decide(hex.EncodeToString(o.PlaneKey), q))
		}
	}
	return err
}

// decide answers a plane's question. It returns a new grant only after writing it to disk.
func (w *Witness) decide(pair string, q Question) Answer {
	a := w.currentAnswer(pair, q.Acked)
	if a.Decide(q.Claim) == a.Grant {
		return a
	}
	var next failover.Grant
	if w.save(func(grants map[string]failover.Grant) {
		next = grants[pair] // the other plane may have claimed first
		next.Witness = a.Witness
		next = next.Decide(q.Claim)
		grants[pair] = next
	}) == nil {
		w.log.Warn("the witness lets a control plane continue alone", "pairing", next.N, "plane", next.Plane)
	}
	return w.currentAnswer(pair, q.Acked)
}

// currentAnswer returns the witness's latest decision for a pair, and the highest replication position that both planes
// have reached. It first raises that position to acked, if acked is higher.
func (w *Witness) currentAnswer(pair string, acked failover.Mark) Answer {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.record.Acked[pair].Lacks(acked) {
		w.record.Acked[pair], w.unsaved = acked, true
	}
	a := Answer{w.record.Grants[pair], w.record.Acked[pair], w.problem()}
	a.Witness = w.record.ID
	return a
}
