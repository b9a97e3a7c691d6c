package ingest

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var uuid = lazyregexp.New(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// fromCloud converts a parsed CloudEvent into an envelope document. raw is the original CloudEvent, and the "came"
// argument is its arrival time.
func fromCloud(e *entropy.Event, raw map[string]any, came time.Time) (map[string]any, error) {
	source, _ := raw["source"].(string)
	if !uuid().MatchString(e.ID) { // other IDs are unique only within their source
		h := sha256.Sum256([]byte(source))
		of := "." + hex.EncodeToString(h[:4])
		if core.ValidateID("id", e.ID+of) != nil {
			h := sha256.Sum256([]byte(e.ID))
			e.ID = hex.EncodeToString(h[:16])
		}
		e.ID += of
	}
	if kind, id := entropy.SplitEntity(e.EntityID); kind == "" || id == "" { // the subject is optional and free-form
		subject := e.EntityID
		if e.EntityID = "source:" + source; subject != "" {
			e.EntityID += "#" + subject
		}
	}
	if e.TS.IsZero() {
		e.TS = came
	}
	b, err := json.Marshal(e)
	if err != nil {
		return nil, err
	}
	return decode(b)
}
