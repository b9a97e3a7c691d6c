package checklist

import (
	"context"
	"io"
	"strings"
	"testing"
)

// user types lines, and then ends the input.
type user struct {
	strings.Builder
	ahead bool
	lines []string
}

func (u *user) TypedAhead() bool { return u.ahead }

func (u *user) ReadLine(context.Context) (line string, _ error) {
	if len(u.lines) == 0 {
		return "", io.EOF
	}
	line, u.lines = u.lines[0], u.lines[1:]
	return line, nil
}

func TestAsk(t *testing.T) {
	for _, c := range []struct {
		typed, want string // lines are separated by |; want is "-" without an answer
		ahead       bool
	}{
		{typed: "all", want: "abc"}, {typed: " None ", want: ""}, {typed: "1, 3", want: "ac"}, {typed: "1-2", want: "ab"},
		{typed: "y|2", want: "b"}, {typed: "3|0|2-1|ls -l|n", want: ""},
		{typed: "", want: "-"}, {typed: "all", ahead: true, want: "-"}, {typed: "4", want: "-"},
	} {
		items := []*Item{{Name: "a"}, {Name: "b"}, {Name: "c", Risky: true}}
		items[2].Needs = items[:1]
		answered, err := Ask(t.Context(), &user{ahead: c.ahead, lines: strings.Split(c.typed, "|")}, "Which?", items)
		got := map[bool]string{false: "-"}[answered]
		for _, item := range items {
			if item.Chosen {
				got += item.Name
			}
		}
		if got != c.want || err != nil {
			t.Errorf("%+v: chose %q: %v", c, got, err)
		}
	}
}
