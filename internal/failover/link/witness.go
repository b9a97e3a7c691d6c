package link

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"reflect"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// WitnessFile is the witness's record in a worker's data directory.
const WitnessFile = "witness.json"

// witnessSilence is how long a witness waits for a plane before it connects again.
const witnessSilence = 5 * time.Second

// Witness is a worker's part in failover. Like all else of a worker, it only connects outward.
type Witness struct {
	path, name string
	log        *slog.Logger
	changed    chan struct{}

	mu     sync.Mutex
	record witnessRecord
}

type witnessRecord struct {
	ID     string                    `json:"id"`
	Order  *entropy.WitnessOrder     `json:"order,omitempty"`
	Grants map[string]failover.Grant `json:"grants"` // by pair
}

// OpenWitness reads a worker's record. A damaged one counts as a new witness, which no
// existing pairing accepts.
func OpenWitness(path, name string, log *slog.Logger) (*Witness, error) {
	w := &Witness{path: path, name: name, log: log, changed: make(chan struct{}, 1)}
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err != nil || json.Unmarshal(b, &w.record) != nil || w.record.ID == "" || w.record.Grants == nil {
		w.record = witnessRecord{ID: rand.Text(), Grants: make(map[string]failover.Grant)}
	}
	return w, nil
}

func (w *Witness) save() error { return atomicfile.WriteJSON(w.path, w.record, 0o600) }

// Order takes the order in a heartbeat's reply; nil if the worker is not the witness.
func (w *Witness) Order(o *entropy.WitnessOrder) {
	w.mu.Lock()
	defer w.mu.Unlock()
	old := w.record.Order
	if reflect.DeepEqual(old, o) || o != nil && len(o.Key) != ed25519.SeedSize {
		return
	}
	w.record.Order = o
	if err := w.save(); err != nil {
		w.record.Order = old
		w.log.Warn("this worker cannot be the witness for failover", "error", err)
		return
	}
	w.log.Info("this worker's role in failover has changed", "witness", o != nil)
	retry.Wake(w.changed)
}

// Run answers the planes of the current order until ctx ends.
func (w *Witness) Run(ctx context.Context) {
	for ctx.Err() == nil {
		w.mu.Lock()
		o := w.record.Order
		w.mu.Unlock()
		w.serve(ctx, o)
	}
}

func (w *Witness) serve(ctx context.Context, o *entropy.WitnessOrder) {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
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
	Witness string `json:"witness"` // the worker's name
}

func (w *Witness) answer(ctx context.Context, o *entropy.WitnessOrder, address string) error {
	c, err := Dial(ctx, address, ed25519.NewKeyFromSeed(o.Key), o.PlaneKey)
	if err != nil {
		return err
	}
	defer c.Close()
	for err = c.Send(WitnessHello{w.name}); err == nil; {
		var claim failover.Claim
		var grant failover.Grant
		c.Within(witnessSilence)
		if err = c.Receive(&claim); err == nil {
			grant, err = w.decide(string(o.PlaneKey), claim)
		}
		if err == nil {
			err = c.Send(grant)
		}
	}
	return err
}

// decide returns the record for a pair after a claim, once it is on disk.
func (w *Witness) decide(planeKey string, c failover.Claim) (failover.Grant, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	pair := hex.EncodeToString([]byte(planeKey))
	old := w.record.Grants[pair]
	old.Witness = w.record.ID
	next := old.Decide(c)
	if next == old {
		return old, nil
	}
	w.record.Grants[pair] = next
	if err := w.save(); err != nil {
		w.record.Grants[pair] = old // nobody has been told
		w.log.Error("the witness cannot record its decision", "error", err)
		return old, err
	}
	w.log.Warn("the witness lets a control plane continue alone", "pairing", next.N, "plane", next.Plane)
	return next, nil
}
