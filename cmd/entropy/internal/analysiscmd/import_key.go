package analysiscmd

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// With --key, a row's ID comes from its source and key instead of its bytes, and only the key and the analyzed columns
// are stored. The ledger then sees a change in any other column as a repeat, and reports one in these as a difference.

var errRepeatedKey = errors.New("an earlier row has the same key")

// chooseKey returns the key columns of the file's source, sorted and separated by commas. A source cannot change them,
// because all its rows would get new IDs.
func (f *eventFile) chooseKey() (string, error) {
	names := strings.Split(f.o.columns.key, ",")
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
	}
	slices.Sort(names)
	key := strings.Join(names, ",")
	for i := range f.earlier {
		m := &f.earlier[i]
		if m.Source != f.source() || key != "" && m.Finished && m.Events == 0 {
			continue
		}
		if key != "" && key != m.Mapping["key"] {
			return "", entropy.Errorf(entropy.CodeConflict, "import %d of source %s did not use --key %s, so its rows would count twice", m.ID, m.Source, key).
				WithHint("remove the source's imports (see entropy ledger imports ls), and import its history again with --key")
		}
		if key = m.Mapping["key"]; key != "" {
			break
		}
	}
	for name := range strings.SplitSeq(key, ",") {
		if key != "" && len(f.look.names) > 0 && !slices.Contains(f.look.names, name) {
			return "", cli.Usagef("%s has no field %q for --key", f.name, name).
				WithHint("its fields are: %s", cli.Shorten(strings.Join(f.look.names, ", "), 200))
		}
	}
	return key, nil
}

// keepOnlyKey makes r store no column but the key and those that are analyzed.
func (c columns) keepOnlyKey(r *ingest.Rule) {
	if r.Keep = false; r.Attrs == nil {
		r.Attrs = map[string]string{}
	}
	if attr := c.durationAttr(); attr == c.duration {
		r.Attrs[attr] = attr
	}
	if c.value == "value" {
		r.Attrs[c.value] = c.value
	}
	for name := range strings.SplitSeq(c.key, ",") {
		r.Attrs[name] = name
	}
}

// identify gives o the ID of its record's key.
func (f *eventFile) identify(o *analysis.Observation, record []byte) error {
	var row map[string]json.RawMessage
	if err := json.Unmarshal(record, &row); err != nil {
		return err
	}
	id, err := f.keyID(row)
	if err != nil {
		return err
	}
	if f.equal.Next([]byte(id)) > 0 {
		return errRepeatedKey
	}
	o.Event.ID, o.Body = id, bytes.ReplaceAll(o.Body, []byte(o.Event.ID), []byte(id))
	return nil
}

// keyID returns the ID of the event that has a row's key.
func (f *eventFile) keyID(row map[string]json.RawMessage) (string, error) {
	key := f.source()
	for name := range strings.SplitSeq(f.look.columns.key, ",") {
		value := cellText(row[name])
		if value == "" || value == "null" {
			return "", fmt.Errorf("its key %s is empty", name)
		}
		key += "\x00" + strings.TrimLeft(strings.TrimSuffix(value, ".0"), "0") // tools rewrite 007 as 7 or 7.0
	}
	return fmt.Sprintf("key-%.16x", sha256.Sum256([]byte(key))), nil
}

func cellText(cell json.RawMessage) string { return strings.Trim(string(cell), `" `) }
