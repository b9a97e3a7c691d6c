package fabric

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
)

// failoversFile lists the failovers that the next start must append to the journal as events. It can list several,
// because a control plane may fail after its takeover but before it appends the event. The file is replicated, so the
// successor then inherits the entry.
const failoversFile = "failovers.json"

type notedFailover struct {
	service.FailoverAttrs
	ID string `json:"id"`
}

// noteFailover adds an entry to failoversFile, saying that dir has taken over from the control plane at the address
// "from". If the call is repeated after a crash, the first cause is kept. The caller holds the lock of dir.
func noteFailover(dir, from, cause string) error {
	var all []notedFailover
	if earlier, err := note.Read[[]notedFailover](dir, failoversFile); err == nil && earlier != nil { // a damaged note must not stop a failover
		all = *earlier
	}
	if len(all) == 0 || all[len(all)-1].From != from {
		host, _ := os.Hostname() // only for display
		all = append(all, notedFailover{service.FailoverAttrs{From: from, To: host, Cause: cause}, entropy.NewID()})
	}
	return noteForStart(dir, failoversFile, all)
}

// recordFailovers appends an event for each entry in failoversFile. After an error the control plane serves anyway, and
// the next start tries again.
func (c *Control) recordFailovers(ctx context.Context) error {
	all, err := note.Read[[]notedFailover](c.cfg.DataDir, failoversFile)
	if all == nil {
		return nil
	}
	for i := 0; err == nil && i < len(*all); i++ {
		err = c.recordFailover(ctx, (*all)[i])
	}
	if err == nil {
		err = note.Remove(c.cfg.DataDir, failoversFile)
	}
	if err != nil {
		c.cfg.Logger.Error("cannot record the failover as an event", "file", c.dir.Join(failoversFile), "error", err)
	}
	return nil
}

// recordFailover appends the event of a failover, unless the journal has it.
func (c *Control) recordFailover(ctx context.Context, f notedFailover) error {
	entity := core.Entity(service.KindFailover, f.ID)
	if _, err := c.journal.Document(ctx, entity); entropy.ErrorCode(err) != entropy.CodeNotFound {
		return err
	}
	attrs, err := json.Marshal(f.FailoverAttrs)
	if err != nil {
		return fmt.Errorf("encode the failover: %w", err)
	}
	e := entropy.Event{ID: f.ID, TS: time.Now().UTC().Truncate(time.Millisecond), Type: service.FailoverCompleted, EntityID: entity,
		Source: entropy.Source{System: "entropy"}, Attrs: attrs, Schema: 1}
	state := service.NewDocument(entity)
	if err := state.Apply(e); err != nil {
		return err
	}
	_, err = c.journal.Append(ctx, core.Change{Entity: entity, Events: []entropy.Event{e}, State: state})
	return err
}
