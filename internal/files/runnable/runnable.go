// Package runnable checks a file's header to determine whether Linux can execute it, and explains why not.
// Both the submitting client and the worker use it.
package runnable

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// maxHead is how many bytes of a file are examined.
const maxHead = 64 << 10

// Program describes a file that Linux can execute, provided that its interpreter is installed.
type Program struct {
	// Interpreter is the absolute path in a script's #! line; "" for a compiled program.
	Interpreter string
	// Command is the program that env looks up in PATH, such as python3 in "#!/usr/bin/env python3". It is empty if the
	// script does not use env.
	Command string
}

// Read examines the named file. If it cannot be executed, the error has [entropy.CodeInvalid], a one-sentence reason,
// and a hint for fixing it.
func Read(name string) (Program, error) {
	head, err := readHead(name, maxHead)
	if err != nil {
		return Program{}, err
	}
	return parse(name, head)
}

// CheckText returns an error like that of [Read] if a shell on Linux would misread a script's encoding or line endings.
func CheckText(name string) error {
	head, err := readHead(name, maxHead)
	if err != nil {
		return err
	}
	return checkText(name, head)
}

// Interpreter returns the path in a file's #! line, or "". Like the kernel, it reads little and checks nothing.
func Interpreter(name string) string {
	head, _ := readHead(name, 256) // an unreadable file names none
	line, _, _ := bytes.Cut(head, []byte("\n"))
	if rest, script := bytes.CutPrefix(line, []byte("#!")); script {
		for word := range bytes.FieldsSeq(rest) {
			return string(word)
		}
	}
	return ""
}

func readHead(name string, size int) ([]byte, error) {
	f, err := jobfs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	head := make([]byte, size)
	n, err := io.ReadFull(f, head)
	if err != nil && err != io.EOF && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, err
	}
	return head[:n], nil
}

func invalid(name, hint, format string, args ...any) error {
	return entropy.Errorf(entropy.CodeInvalid, "%s "+format, append([]any{name}, args...)...).WithHint("%s", hint)
}

func checkText(name string, head []byte) error {
	switch {
	case bytes.HasPrefix(head, []byte("\xff\xfe")), bytes.HasPrefix(head, []byte("\xfe\xff")):
		return invalid(name, "save it as UTF-8", "is UTF-16 text, which shells cannot read")
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		return invalid(name, "save it as UTF-8 without one, or: sed -i '1s/^...//' "+name, "begins with a byte order mark, so Linux does not recognize its #! line")
	case bytes.IndexByte(head, 0) >= 0 && !bytes.HasPrefix(head, []byte("#!")):
		return invalid(name, "use a script or a program built for Linux", "is neither a script nor a program")
	case dos(head):
		return invalid(name, "convert them: sed -i 's/\\r$//' "+name, "has DOS line endings, which Linux treats as part of the command")
	}
	return nil
}

// foreign maps the magic numbers of executables to the other systems that use them.
var foreign = map[string]string{"MZ": "Windows", "\xcf\xfa\xed\xfe": "macOS", "\xca\xfe\xba\xbe": "macOS or Java"}

func parse(name string, head []byte) (Program, error) {
	bad := func(hint, format string, args ...any) (Program, error) {
		return Program{}, invalid(name, hint, format, args...)
	}
	if bytes.HasPrefix(head, []byte("\x7fELF")) {
		return Program{}, nil
	}
	for magic, system := range foreign {
		if bytes.HasPrefix(head, []byte(magic)) && bytes.IndexByte(head, 0) >= 0 {
			return bad("build it for Linux", "is a program for %s, and workers run Linux", system)
		}
	}
	if len(head) == 0 {
		return bad("add the job's commands to it", "is empty")
	}
	if err := checkText(name, head); err != nil {
		return Program{}, err
	}
	line, _, _ := bytes.Cut(head, []byte("\n"))
	rest, script := strings.CutPrefix(string(line), "#!")
	if !script {
		return bad("add a first line that names the interpreter, such as "+example(name), "has no interpreter: its first line does not begin with #!")
	}
	words := strings.Fields(rest)
	switch {
	case len(words) == 0:
		return bad("add the interpreter, such as "+example(name), "names no interpreter after #!")
	case !path.IsAbs(words[0]):
		return bad("write #!/usr/bin/env "+path.Base(words[0]), "names its interpreter %s without its full path", words[0])
	}
	p := Program{Interpreter: words[0]}
	if path.Base(words[0]) != "env" || len(words) == 1 {
		return p, nil
	}
	if len(words) > 2 && !strings.HasPrefix(words[1], "-S") && words[1] != "--split-string" {
		return bad("write #!"+words[0]+" -S "+strings.Join(words[1:], " "),
			"passes %q to env as a single word, which is not a program name", strings.Join(words[1:], " "))
	}
	for _, w := range words[1:] { // options and variables come first
		if w = strings.TrimPrefix(w, "-S"); w != "" && w[0] != '-' && !strings.Contains(w, "=") {
			p.Command = w
			break
		}
	}
	return p, nil
}

// dos reports whether the first line, or most lines, end in CRLF. A few such lines may be intentional.
func dos(head []byte) bool {
	first, _, ended := bytes.Cut(head, []byte("\n"))
	crlf, lf := bytes.Count(head, []byte("\r\n")), bytes.Count(head, []byte("\n"))
	return ended && bytes.HasSuffix(first, []byte("\r")) || 2*crlf > lf
}

// example returns a suggested #! line for a script with this file name.
func example(name string) string {
	switch filepath.Ext(name) {
	case ".py":
		return "#!/usr/bin/env python3"
	case ".pl":
		return "#!/usr/bin/env perl"
	case ".R", ".r":
		return "#!/usr/bin/env Rscript"
	case ".jl":
		return "#!/usr/bin/env julia"
	case ".rb":
		return "#!/usr/bin/env ruby"
	}
	return "#!/bin/bash"
}

// Missing returns the script's interpreter, or the program that env looks up, if it is not installed on this machine.
// Otherwise it returns "".
func (p Program) Missing() string {
	if p.Interpreter == "" {
		return ""
	}
	if _, err := os.Stat(p.Interpreter); errors.Is(err, fs.ErrNotExist) {
		return p.Interpreter
	}
	if p.Command != "" {
		if _, err := exec.LookPath(p.Command); err != nil {
			return p.Command
		}
	}
	return ""
}
