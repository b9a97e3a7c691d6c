package runnable

import (
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// proves J-15 (bad input): a file that Linux cannot execute is detected, and the error says how to fix it.
func TestParse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, head string
		want       Program
		says       string // text expected in the error; "" if the file can be run
	}{
		{"a", "\x7fELF\x02\x01", Program{}, ""},
		{"a", "#!/bin/sh", Program{Interpreter: "/bin/sh"}, ""},
		{"a", "#! /bin/bash -e\ncat <<E\nGET /\r\n\nE\n", Program{Interpreter: "/bin/bash"}, ""},
		{"a", "#!/bin/sh\ntail -n+3 $0 | tar x; exit\n\x00\x01", Program{Interpreter: "/bin/sh"}, ""},
		{"a", "#!/usr/bin/env python3\n", Program{Interpreter: "/usr/bin/env", Command: "python3"}, ""},
		{"a", "#!/usr/bin/env -S A=1 python3 -u\n", Program{Interpreter: "/usr/bin/env", Command: "python3"}, ""},
		{"a", "#!/usr/bin/env python3 -u\n", Program{}, "write #!/usr/bin/env -S python3 -u"},
		{"a", "#!/bin/bash\r\necho\r\n", Program{}, "sed -i 's/\\r$//' a"},
		{"a", "#!/bin/bash\necho\r\nfi\r\n", Program{}, "DOS line endings"},
		{"a", "echo\r\n", Program{}, "DOS line endings"},
		{"a", "\xef\xbb\xbf#!/bin/sh\n", Program{}, "byte order mark"},
		{"a", "\xff\xfe#\x00!\x00", Program{}, "UTF-16"},
		{"a", "", Program{}, "is empty"},
		{"a.py", "print(1)\n", Program{}, "#!/usr/bin/env python3"},
		{"a", "echo hi\n", Program{}, "does not begin with #!"},
		{"a", "#!\n", Program{}, "names no interpreter"},
		{"a", "#!python3\n", Program{}, "write #!/usr/bin/env python3"},
		{"a", "MZ\x90\x00", Program{}, "Windows"},
		{"a", "PK\x03\x04\x00", Program{}, "neither a script nor a program"},
	} {
		got, err := parse(c.name, []byte(c.head))
		if (c.says == "") != (err == nil) || got != c.want {
			t.Errorf("%q: %+v, %v", c.head, got, err)
		}
		if err != nil && !strings.Contains(err.Error()+" "+entropy.AsError(err).Hint, c.says) {
			t.Errorf("%q: %v", c.head, err)
		}
	}
}

func TestMissing(t *testing.T) {
	t.Parallel()
	for p, want := range map[Program]string{{}: "", {Interpreter: "/bin/sh"}: "", {Interpreter: "/no/such"}: "/no/such", {Interpreter: "/bin/sh", Command: "no-such"}: "no-such"} {
		if got := p.Missing(); got != want {
			t.Errorf("%+v: %q, want %q", p, got, want)
		}
	}
}
