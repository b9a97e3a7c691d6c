package shipped

import (
	"fmt"
	"strings"
	"testing"
)

func TestAStateIsCountedBeforeItIsDecoded(t *testing.T) {
	many := strings.Repeat("0,", maxListed+1)
	if _, err := ReadState(strings.NewReader(`{"entries":[` + many + `0]}`)); !strings.Contains(fmt.Sprint(err), "limit") {
		t.Errorf("many entries: %v", err)
	}
	if _, err := ReadState(strings.NewReader(`{"conflicts":["\"` + many + `"]}`)); err != nil {
		t.Errorf("commas in a string: %v", err)
	}
}
