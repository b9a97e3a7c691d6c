package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
)

// imports measures the control plane's cost per imported event, from the HTTP request until the analyzer has processed
// the event. It runs once with ascending event IDs, which are appended to the ledger's ID index. It then runs without
// IDs, so that each event gets a hash as its ID and the writes are scattered over the whole index.
func imports(ctx context.Context, b *bench) error {
	for _, ids := range []string{"rising", "no"} {
		if err := importEvents(ctx, b, ids); err != nil {
			return err
		}
	}
	return nil
}

func importEvents(ctx context.Context, b *bench, ids string) error {
	dir := filepath.Join(b.dir, "import-"+ids)
	control, url, err := startControl(ctx, dir)
	if err != nil {
		return err
	}
	defer stop(control)
	c, err := client(dir, url)
	if err != nil {
		return err
	}
	start, before := time.Now(), ownProcesses()["control"]
	chance := rand.New(rand.NewPCG(1, 1))
	for sent := 0; sent < b.events; {
		var items []json.RawMessage
		for ; sent < b.events && len(items) < entropy.MaxIngest; sent++ {
			items = append(items, orderEvent(sent, ids == "rising", chance))
		}
		results, err := c.Ingest(ctx, items)
		if err != nil {
			return err
		}
		if r := results[0]; r.Status != entropy.IngestAccepted {
			return fmt.Errorf("an event is %s: %s", r.Status, r.Reason)
		}
	}
	for {
		s, err := c.Entropy(ctx, false)
		if err != nil {
			return err
		}
		if s.Row >= s.LastRow {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	fmt.Printf("%-52s %9.0f events/s %7.1f µs of processor time each\n", fmt.Sprintf("import %d events with %s IDs, analyzer on", b.events, ids),
		float64(b.events)/time.Since(start).Seconds(), micro(ownProcesses()["control"]-before)/float64(b.events))
	return nil
}

// orderEvent returns event n of a synthetic stream: five-step orders at twenty suppliers, one event per second.
func orderEvent(n int, withID bool, chance *rand.Rand) json.RawMessage {
	steps := [...]string{"receive", "check", "process", "pack", "ship"}
	id, order := "", n/len(steps)
	if withID {
		id = entropy.NewID()
	}
	return fmt.Appendf(nil,
		`{"id":%q,"ts":%q,"event_type":"step.completed","entity_id":"supplier:%d","correlation_id":"order-%d",`+
			`"source":{"system":"shop"},"tags":{"step":%q},"attrs":{"latency_ms":%.1f}}`,
		id, time.Date(2026, 1, 5, 0, 0, n, 0, time.UTC).Format(time.RFC3339), order%20, order, steps[n%len(steps)], 500*math.Exp(0.3*chance.NormFloat64()))
}
