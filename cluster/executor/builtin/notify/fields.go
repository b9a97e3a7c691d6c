package notify

import (
	"bytes"
	"encoding/json"
)

// exactFields is a JSON object whose numbers are decoded without rounding.
type exactFields map[string]any

// UnmarshalJSON implements [json.Unmarshaler].
func (f *exactFields) UnmarshalJSON(b []byte) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return d.Decode((*map[string]any)(f))
}
