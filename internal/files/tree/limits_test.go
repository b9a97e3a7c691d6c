package tree

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

func TestSmallListsCannotExpandWithoutLimit(t *testing.T) {
	var deep []entropy.Input
	for i := range 1000 {
		deep = append(deep, entropy.Input{Path: fmt.Sprint(i, strings.Repeat("/d", 2000))})
	}
	for name, err := range map[string]error{
		"parents": AddInputsWithin(new(Manifest), deep),
		"prefix":  AddTreeWithin(new(Manifest), strings.Repeat("d", 4000), &Manifest{Entries: make([]Entry, 20_000)}),
		"times":   new(Manifest).SetTimes(bytes.Repeat([]byte("1 "), 1_000_000), time.Time{}),
	} {
		if entropy.ErrorCode(err) != entropy.CodeInvalid || !strings.Contains(err.Error(), "250000") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
