package yamlfile

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestAliasesCannotMultiplyText(t *testing.T) {
	long := strings.Repeat("x", 100_000)
	for _, anchor := range []string{long, "{? " + long + " : 1}"} {
		d := &Decoder{File: "f"}
		docs, err := d.Documents([]byte("k: [&a " + anchor + strings.Repeat(", *a", 5000) + "]"))
		if err == nil {
			err = d.Read(docs[0], new(json.RawMessage), "")
		}
		if !strings.Contains(fmt.Sprint(err), "once its aliases are expanded") {
			t.Errorf("%.200v", err)
		}
	}
}
