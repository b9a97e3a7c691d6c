package ingest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// Ledger is the part of the ledger that an [Inbox] uses. A change is durable when its method returns without an error.
type Ledger interface {
	// Record stores observations (imported events) and dead letters (unreadable items) in one transaction. It reports
	// which observations were duplicates by event ID, and returns the IDs of the dead letters.
	Record(ctx context.Context, at time.Time, obs []analysis.Observation, dead []analysis.DeadItem) (known []bool, ids []int64, err error)
	Events(ctx context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error)
	DeadItems(ctx context.Context, after int64, limit int) ([]analysis.DeadItem, error)
	DeadItem(ctx context.Context, id int64) (analysis.DeadItem, error)
	// Revive deletes a dead letter and stores the observation recovered from it, in one transaction. If obs is nil, it
	// only deletes the dead letter.
	Revive(ctx context.Context, at time.Time, id int64, obs *analysis.Observation) (known bool, err error)
}

// Inbox normalizes external events and stores them in a ledger.
type Inbox struct {
	rules  *Normalizer
	ledger Ledger
	now    func() time.Time
}

// NewInbox returns an inbox that writes to ledger. now supplies the arrival times.
func NewInbox(rules *Normalizer, ledger Ledger, now func() time.Time) *Inbox {
	return &Inbox{rules: rules, ledger: ledger, now: now}
}

// Ingest implements [entropy.IngestService].
func (in *Inbox) Ingest(ctx context.Context, items []json.RawMessage) ([]analysis.IngestResult, error) {
	return in.IngestFile(ctx, analysis.IngestRequest{Items: items})
}

// IngestFile implements [entropy.IngestService].
func (in *Inbox) IngestFile(ctx context.Context, r analysis.IngestRequest) ([]analysis.IngestResult, error) {
	n := len(r.Items)
	if n == 0 || n > entropy.MaxIngest {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the request has %d items; it must have 1 to %d", n, entropy.MaxIngest).
			WithHint("split the request; entropy import does this automatically")
	}
	for name, have := range map[string]int{"lines": len(r.Lines), "equal": len(r.Equal), "wrong": len(r.Wrong)} {
		if have != 0 && have != n {
			return nil, entropy.Errorf(entropy.CodeInvalid, "%s has %d entries for %d items", name, have, n).WithHint("give one entry per item, or omit the field")
		}
	}
	if len(r.File) > maxFile {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the name of the file has more than %d bytes", maxFile)
	}
	if r.DryRun {
		return in.dryRun(r.Items), nil
	}
	return in.take(ctx, "http:"+core.PrincipalFrom(ctx).Name, r)
}

const maxFile = 1024 // longest file name, in bytes

// Take is like Ingest, but takes an explicit origin and does not limit the number of items.
func (in *Inbox) Take(ctx context.Context, origin string, items []json.RawMessage) ([]analysis.IngestResult, error) {
	return in.take(ctx, origin, analysis.IngestRequest{Items: items})
}

// countDuplicates returns, for each item, the number of identical items before it.
func countDuplicates(items []json.RawMessage) []int {
	n, last := make([]int, len(items)), make(map[uint64]int, len(items)) // by hash, so that no item is copied
	seed := maphash.MakeSeed()
	for i, item := range items {
		h := maphash.Bytes(seed, item)
		for j, taken := last[h]; taken; j, taken = last[h] {
			if bytes.Equal(items[j], item) {
				n[i] = n[j] + 1
				break
			}
			h++
		}
		last[h] = i
	}
	return n
}

func (in *Inbox) take(ctx context.Context, origin string, r analysis.IngestRequest) ([]analysis.IngestResult, error) {
	if r.Equal == nil {
		r.Equal = countDuplicates(r.Items)
	}
	results := make([]analysis.IngestResult, len(r.Items))
	obs := make([]analysis.Observation, 0, len(r.Items))
	var dead []analysis.DeadItem
	var obsAt, deadAt []int
	var events skim.Reader
	for i, item := range r.Items {
		o, kept, err := in.read(&events, &r, i)
		switch {
		case err != nil:
			d := analysis.DeadItem{Origin: origin, Reason: location(&r, i) + err.Error(), Raw: string(cutRaw(item)), Equal: r.Equal[i]}
			if r.Wrong != nil && r.Wrong[i] != "" && item[0] == '"' { // unparsable input is sent as a JSON string
				_ = json.Unmarshal(item, &d.Raw) // on error, Raw keeps the original bytes
			}
			dead, deadAt = append(dead, d), append(deadAt, i)
			results[i] = analysis.IngestResult{Status: analysis.IngestDead, Reason: err.Error()}
		case !kept:
			results[i].Status = analysis.IngestDiscarded
		default:
			o.Origin = origin
			obs, obsAt = append(obs, o), append(obsAt, i)
		}
	}
	if len(obs)+len(dead) == 0 {
		return results, nil
	}
	stored, ids, err := in.record(ctx, r.Import, obs, dead)
	if err != nil {
		return nil, err
	}
	for i := range stored {
		results[obsAt[i]] = stored[i]
	}
	for i, id := range ids {
		results[deadAt[i]].ID = fmt.Sprintf("dead:%d", id)
	}
	return results, nil
}

// record stores events and dead letters, as part of an import unless id is 0.
func (in *Inbox) record(ctx context.Context, id int64, obs []analysis.Observation, dead []analysis.DeadItem) ([]analysis.IngestResult, []int64, error) {
	if id != 0 {
		if l, ok := in.ledger.(imports.Recorder); ok {
			return l.RecordImport(ctx, id, in.now(), obs, dead)
		}
		return nil, nil, entropy.Errorf(entropy.CodeNotFound, "import %d not found", id)
	}
	known, letters, err := in.ledger.Record(ctx, in.now(), obs, dead)
	results := make([]analysis.IngestResult, len(obs))
	for i := range obs {
		if results[i] = (analysis.IngestResult{ID: obs[i].Event.ID, Status: entropy.IngestAccepted}); i < len(known) && known[i] {
			results[i].Status = analysis.IngestDuplicate
		}
	}
	return results, letters, err
}

func (in *Inbox) read(events *skim.Reader, r *analysis.IngestRequest, i int) (analysis.Observation, bool, error) {
	if r.Wrong != nil && r.Wrong[i] != "" {
		return analysis.Observation{}, false, errors.New(r.Wrong[i])
	}
	return in.rules.normalize(events, r.Items[i], r.Equal[i], in.now())
}

// location returns an item's file and line as a prefix for error messages.
func location(r *analysis.IngestRequest, i int) string {
	switch {
	case r.Lines != nil && r.File != "":
		return fmt.Sprintf("%s, line %d: ", r.File, r.Lines[i])
	case r.Lines != nil:
		return fmt.Sprintf("line %d: ", r.Lines[i])
	case r.File != "":
		return r.File + ": "
	}
	return ""
}

// cutRaw truncates an oversized item for storage as a dead letter.
func cutRaw(item []byte) []byte { return item[:min(len(item), analysis.MaxObservation)] }

// Ledger implements [entropy.IngestService].
func (in *Inbox) Ledger(ctx context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error) {
	return in.ledger.Events(ctx, f)
}

// DeadItems implements [entropy.IngestService].
func (in *Inbox) DeadItems(ctx context.Context, after int64, limit int) ([]analysis.DeadItem, error) {
	return in.ledger.DeadItems(ctx, after, limit)
}

// ReplayDeadItem implements [entropy.IngestService].
func (in *Inbox) ReplayDeadItem(ctx context.Context, id int64) (analysis.IngestResult, error) {
	d, err := in.ledger.DeadItem(ctx, id)
	if err != nil {
		return analysis.IngestResult{}, err
	}
	o, kept, err := in.rules.NormalizeNext([]byte(d.Raw), d.Equal, in.now())
	if err != nil { // it remains a dead letter
		return analysis.IngestResult{ID: fmt.Sprintf("dead:%d", id), Status: analysis.IngestDead, Reason: err.Error()}, nil
	}
	if !kept {
		_, err := in.ledger.Revive(ctx, in.now(), id, nil)
		return analysis.IngestResult{Status: analysis.IngestDiscarded}, err
	}
	if o.Origin = d.Origin; strings.HasPrefix(d.Origin, "nats") { // see TakeEach
		if dead, err := in.conflicts(ctx, []analysis.Observation{o}, [][]byte{[]byte(d.Raw)}); err != nil {
			return analysis.IngestResult{}, err
		} else if len(dead) > 0 {
			return analysis.IngestResult{ID: fmt.Sprintf("dead:%d", id), Status: analysis.IngestDead, Reason: dead[0].Reason}, nil
		}
	}
	known, err := in.ledger.Revive(ctx, in.now(), id, &o)
	result := analysis.IngestResult{ID: o.Event.ID, Status: entropy.IngestAccepted}
	if known {
		result.Status = analysis.IngestDuplicate
	}
	return result, err
}

// DropDeadItem implements [entropy.IngestService].
func (in *Inbox) DropDeadItem(ctx context.Context, id int64) error {
	_, err := in.ledger.Revive(ctx, in.now(), id, nil)
	return err
}
