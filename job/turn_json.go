package job

import (
	"encoding/json"
	"fmt"
	"reflect"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// encodeValue encodes a named actor's state, message, reply or result, and checks its size.
func encodeValue(what string, value any) (json.RawMessage, error) {
	encoded, err := lossless.Marshal(what, value)
	if err != nil || len(encoded) <= jobs.MaxMailBody {
		return encoded, err
	}
	if stored, err := jobs.CompactMail(encoded); err == nil { // HTML escapes do not count
		return stored, nil
	}
	return nil, entropy.Errorf(entropy.CodeTooLarge, "the %s has %d bytes, at most %d are allowed", what, len(encoded), jobs.MaxMailBody)
}

// decodeState decodes a state, which is nil for a new actor. It refuses unknown fields with data, which the next commit would delete.
func decodeState[S any](encoded json.RawMessage) (*S, error) {
	state := new(S)
	if encoded != nil {
		if err := lossless.Unmarshal(encoded, state); err != nil {
			return nil, fmt.Errorf("cannot decode the state as %T: %w", *state, err)
		}
	}
	if v := reflect.ValueOf(state).Elem(); v.Kind() == reflect.Map && v.IsNil() {
		v.Set(reflect.MakeMap(v.Type()))
	}
	return state, nil
}
