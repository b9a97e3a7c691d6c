package actioncmd

import (
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

func TestArgumentsKeepTheirNumbers(t *testing.T) {
	f := requestFlags{args: `{"id":9007199254740993,"list":[1.10]}`}
	if got, err := f.arguments(t.Context(), nil, "c"); err != nil || string(got) != f.args {
		t.Errorf("%s, %v", got, err)
	}
}

func TestNullIsNoEnvelope(t *testing.T) {
	if got, err := readEnvelope(&cli.App{Stdin: strings.NewReader("null")}, "-"); err == nil {
		t.Errorf("accepted as %s", got)
	}
}
