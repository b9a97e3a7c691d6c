package supervisor

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// An agent or supervisor of another release reads and writes messages with encoding/json.
func TestMessagesArePlainJSON(t *testing.T) {
	for _, m := range []message{{ID: 1}, {ID: 2, Op: opHello, Body: []byte("null")}, {ID: 3, Body: []byte(`{"Env":{"A":"}\""}}`)},
		{ID: 4, Error: &entropy.Error{Code: entropy.CodeInvalid, Message: "no"}}} {
		var b bytes.Buffer
		want, _ := json.Marshal(m)
		if err := writeMessage(&b, &m); err != nil || !bytes.Equal(b.Bytes()[4:], want) {
			t.Errorf("wrote %q, %v; want %s", b.Bytes(), err, want)
		}
		if got, err := readMessage(&b); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("read %+v, %v; want %s", got, err, want)
		}
	}
}
