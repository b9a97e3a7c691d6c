package link

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// witnessSilence is how long a witness waits for a plane before it connects again.
const witnessSilence = 5 * time.Second

// Witness is a worker's part in failover. Like all else of a worker, it only connects outward.
type Witness struct {
	path, name string
	log        *slog.Logger
	changed    chan struct{}

	saving sync.Mutex // held while the record is written; mu is not, because the disk may hang

	mu      sync.Mutex
	record  witnessRecord
	unsaved bool      // the order or a mark is newer than the file
	saved   time.Time // the last successful write
	failed  error     // of the last write
}

// OpenWitness reads a worker's record.
func OpenWitness(path, name string, log *slog.Logger) (*Witness, error) {
	record, err := readWitnessRecord(path)
	return &Witness{path: path, name: name, log: log, changed: make(chan struct{}, 1), record: record}, err
}

// Order takes the order in a heartbeat's reply; nil if the worker is not the witness.
func (w *Witness) Order(o *entropy.WitnessOrder) {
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

// Run answers the planes of the current order until ctx ends.
func (w *Witness) Run(ctx context.Context) {
	for ctx.Err() == nil {
		w.mu.Lock()
		o, unsaved := w.record.Order, w.unsaved
		w.mu.Unlock()
		if o != nil || unsaved {
			_ = w.save(nil) // the planes learn of an error from problem
		}
		w.serve(ctx, o)
	}
}

func (w *Witness) serve(ctx context.Context, o *entropy.WitnessOrder) {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if o != nil {
		all.Go(func() { w.keepSaved(ctx) })
	}
	for i := 0; o != nil && i < len(o.Planes); i++ {
		all.Go(func() {
			for pause := time.Duration(0); retry.Sleep(ctx, pause) == nil; pause = time.Second / 2 {
				w.log.Debug("the witness has no link to a control plane", "address", o.Planes[i], "error", w.answer(ctx, o, o.Planes[i]))
			}
		})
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

// Question is what a plane sends to the witness, again and again.
type Question struct {
	failover.Claim
	Acked failover.Mark `json:"acked,omitzero"` // both planes have this
}

// Answer is the witness's reply to a [Question].
type Answer struct {
	failover.Grant
	Acked   failover.Mark `json:"acked,omitzero"`    // the highest that it was told
	Problem string        `json:"problem,omitempty"` // why it could not record a decision now
}

func (w *Witness) answer(ctx context.Context, o *entropy.WitnessOrder, address string) error {
	c, err := Dial(ctx, address, ed25519.NewKeyFromSeed(o.Key), o.PlaneKey)
	if err != nil {
		return err
	}
	defer c.Close()
	boot, _ := boottime.BootID() // it only serves a warning
	for err = c.Send(WitnessHello{w.name, boot}); err == nil; {
		var q Question
		c.Within(witnessSilence)
		if err = c.Receive(&q); err == nil {
			err = c.Send(w.decide(hex.EncodeToString(o.PlaneKey), q))
		}
	}
	return err
}

// decide answers a question of a pair. It returns a grant only once that is on disk.
func (w *Witness) decide(pair string, q Question) Answer {
	a := w.recall(pair, q.Acked)
	if a.Decide(q.Claim) == a.Grant {
		return a
	}
	var next failover.Grant
	if w.save(func(grants map[string]failover.Grant) {
		next = grants[pair] // the other plane may have come first
		next.Witness = a.Witness
		next = next.Decide(q.Claim)
		grants[pair] = next
	}) == nil {
		w.log.Warn("the witness lets a control plane continue alone", "pairing", next.N, "plane", next.Plane)
	}
	return w.recall(pair, q.Acked)
}

// recall raises a pair's mark, and returns its record.
func (w *Witness) recall(pair string, acked failover.Mark) Answer {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.record.Acked[pair].Lacks(acked) {
		w.record.Acked[pair], w.unsaved = acked, true
	}
	a := Answer{w.record.Grants[pair], w.record.Acked[pair], w.problem()}
	a.Witness = w.record.ID
	return a
}
