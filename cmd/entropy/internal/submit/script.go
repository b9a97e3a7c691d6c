package submit

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/runnable"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// script is a file that is submitted as a job: it is shipped, and its header may
// hold flags.
type script struct {
	inProject string // its path in the job's project, where it runs; "" if it is shipped as an input
	batch     bool   // it is for sbatch, which takes an idempotency key only from the header

	path       string
	shipped    string // the file that is shipped: path, or a copy without its byte-order mark
	directives []directive
	foreign    []foreignLine
	variables  string   // shell that sets what scripts for other schedulers look for
	late       []string // directives that are too late
	notes      []string // what people should know of its header
}

// directive is one line "#ENTROPY FLAGS…" of a header.
type directive struct {
	line  int
	words []string
}

const (
	directiveMark = "#ENTROPY"
	maxHeader     = 64 << 10 // bytes of a script that are looked at
)

// readScript reads the program that a word of the command line names, if it is one
// that lies here and is to be shipped: a script, with the flags in its header, or a
// compiled program that is named by a relative path. It returns nil for a command of
// the worker's. A file that could run nowhere is an error.
func (f *Flags) readScript(word string) (*script, error) {
	info, err := os.Stat(word)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() || f.Spec.Handler != "" {
		return nil, nil // placeCommand has the last word
	}
	if err != nil {
		return nil, cli.Usagef("%s: %v", word, err)
	}
	s := &script{path: word, shipped: word}
	if err := s.unmark(); err != nil {
		return nil, cli.Usagef("%s: %v", word, err)
	}
	p, err := runnable.Read(s.shipped)
	if err != nil || p.Interpreter == "" {
		switch _, elsewhere := exec.LookPath(word); {
		case f.Spec.Cwd != "" || f.Spec.Image != "", // there the word may name another file
			err == nil && filepath.IsAbs(word),
			!strings.Contains(word, "/") && elsewhere == nil:
			s.close()
			return nil, nil
		}
	}
	if err == nil {
		err = f.interpreted(word, p)
	}
	if err == nil && p.Interpreter != "" {
		err = s.readHeader()
	}
	if err == nil {
		s.notes, err = s.adopt(time.Now())
		s.notes = append(s.notes, s.late...)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// unmark makes a copy of a script that begins with a byte-order mark, as some editors
// write it: Linux would not see its first line.
func (s *script) unmark() error {
	file, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer file.Close()
	mark := make([]byte, 5)
	if _, err := io.ReadFull(file, mark); err != nil || string(mark) != "\ufeff#!" {
		return nil // a shorter file has none
	}
	dir, err := os.MkdirTemp("", "entropy-script-")
	if err != nil {
		return err
	}
	s.shipped = filepath.Join(dir, filepath.Base(s.path))
	copied, err := os.OpenFile(s.shipped, os.O_CREATE|os.O_WRONLY, 0o700)
	if err == nil {
		_, err = io.Copy(copied, io.MultiReader(strings.NewReader("#!"), file))
		err = errors.Join(err, copied.Close())
	}
	if err != nil {
		os.RemoveAll(dir)
	}
	return err
}

// close removes the copy, if there is one.
func (s *script) close() {
	if s.shipped != s.path {
		os.RemoveAll(filepath.Dir(s.shipped))
	}
}

// interpreted says that a script's interpreter is missing, where the workers are
// likely to be like this machine: it runs Linux, and no other is asked for.
func (f *Flags) interpreted(name string, p runnable.Program) error {
	if f.Spec.Image != "" || len(f.require) > 0 || f.worker != "" || runtime.GOOS != "linux" {
		return nil
	}
	if missing := p.Missing(); missing != "" {
		return cli.Usagef("%s needs the interpreter %s, which is not installed on this machine", name, missing).
			WithHint("fix the script's #! line; if the workers have the interpreter, add --require os=linux to skip this check")
	}
	return nil
}

// readHeader takes the flags of a script's header: the lines up to its first command.
// What sets up the shell belongs to it; only for other schedulers it ends there.
func (s *script) readHeader() error {
	file, err := textfile.Open(s.shipped, textfile.Options{AnyBytes: true})
	if err != nil {
		return err
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, maxHeader)
	header, comments := true, true
	for n, size := 1, 0; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if size += len(line) + 1; size > maxHeader {
			break
		}
		comment := line == "" || line[0] == '#'
		comments = comments && comment
		header = header && (comment || setup().MatchString(line))
		if err := s.read(n, line, header, comments); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil && !errors.Is(err, bufio.ErrTooLong) { // a longer line is no directive
		return cli.Usagef("%s: %v", s.path, err)
	}
	return nil
}

// setup matches commands that prepare the shell and run nothing yet.
var setup = lazyregexp.New(`^(set|shopt|export|unset|alias|module|ml|source|\.|ulimit|umask|cd|declare|typeset|readonly)(\s|$)|^[A-Za-z_]\w*=`)

// read takes the flags of one line, if it has some.
func (s *script) read(n int, line string, header, comments bool) error {
	for _, mark := range []string{directiveMark, slurmMark, pbsMark} {
		rest, ok := strings.CutPrefix(line, mark)
		if !ok || rest != "" && rest[0] != ' ' && rest[0] != '\t' && (rest[0] != '-' || mark == directiveMark) { // Slurm needs no space
			continue
		}
		if mark == directiveMark && !header || mark != directiveMark && !comments {
			s.late = append(s.late, fmt.Sprintf("%s:%d: %s is ignored because it comes after the first command", s.path, n, mark))
			return nil
		}
		words, err := splitWords(rest)
		if err != nil {
			return cli.Usagef("%s:%d: %v", s.path, n, err)
		}
		if mark == directiveMark {
			s.directives = append(s.directives, directive{n, words})
		} else {
			s.foreign = append(s.foreign, foreignLine{n, mark, words})
		}
	}
	return nil
}

// splitWords splits a line as a shell does, with quotes and backslashes, and
// expands nothing.
func splitWords(line string) (words []string, err error) {
	var word strings.Builder
	in, quote := false, rune(0)
	escaped := false
	for _, r := range line {
		switch {
		case unicode.IsControl(r) && r != '\t':
			return nil, errors.New("the line contains a control character")
		case escaped:
			word.WriteRune(r)
			escaped = false
		case r == '\\' && quote != '\'':
			in, escaped = true, true
		case quote != 0:
			if r == quote {
				quote = 0
			} else {
				word.WriteRune(r)
			}
		case r == '\'' || r == '"':
			in, quote = true, r
		case r == ' ' || r == '\t':
			if in {
				words = append(words, word.String())
				word.Reset()
			}
			in = false
		case r == '#' && !in: // a comment
			return words, nil
		default:
			in = true
			word.WriteRune(r)
		}
	}
	if quote != 0 || escaped {
		return nil, errors.New("unclosed quote")
	}
	if in {
		words = append(words, word.String())
	}
	return words, nil
}

// flags returns the flags of the header, overridden by those that were given on
// the command line. Only what says what the job is may stand in a header: not its
// ID, nor what this command is to do.
func (s *script) flags(given *pflag.FlagSet) (*Flags, error) {
	merged := new(Flags)
	header := pflag.NewFlagSet(s.path, pflag.ContinueOnError)
	header.Usage = func() {}
	merged.Register(header)
	for _, d := range s.directives {
		if err := header.Parse(d.words); err != nil {
			return nil, cli.Usagef("%s:%d: %v", s.path, d.line, err).WithHint("%s lines take the flags of entropy submit; see entropy submit --help", directiveMark)
		}
		if header.NArg() > 0 {
			return nil, cli.Usagef("%s:%d: %q is not a flag", s.path, d.line, header.Arg(0)).WithHint("quote a value that has spaces, as in --name 'two words'")
		}
		if s.batch && header.Changed("id") {
			return nil, cli.Usagef("%s:%d: a script cannot set the job ID", s.path, d.line).WithHint("use %s --idempotency-key KEY", directiveMark)
		}
		if !s.batch && (header.Changed("id") || header.Changed("idempotency-key")) {
			return nil, cli.Usagef("%s:%d: a script cannot set the job ID", s.path, d.line).WithHint("give --id on the command line")
		}
	}
	if err := override(header, given); err != nil {
		return nil, err
	}
	if s.inProject = PathBelow(merged.ProjectDir, s.shipped); s.inProject == "" {
		merged.input = append(slices.DeleteFunc(merged.input, func(p string) bool { return filepath.Clean(p) == filepath.Clean(s.path) }), s.shipped)
	}
	merged.script = s.shipped
	return merged, nil
}

// override sets in dst what was given in src: a flag of src replaces the same
// flag of dst, a repeatable one with all its values.
func override(dst, src *pflag.FlagSet) (err error) {
	src.Visit(func(f *pflag.Flag) {
		to := dst.Lookup(f.Name)
		if to == nil || err != nil {
			return // a flag of all commands, or of this one alone
		}
		to.Changed = true
		if from, ok := f.Value.(pflag.SliceValue); ok {
			err = to.Value.(pflag.SliceValue).Replace(from.GetSlice())
			return
		}
		err = to.Value.Set(f.Value.String())
	})
	return err
}

// execInProject ends the shell command that runs a script of the project.
const execInProject = `exec "./$0" "$@"`

// argv returns the command line that runs the shipped script: by its own first
// line, in the job's directory.
func (s *script) argv(args []string) []string {
	switch {
	case s.inProject != "" && s.variables == "":
		return append([]string{"./" + s.inProject}, args...)
	case s.inProject != "":
		return append([]string{"sh", "-c", s.variables + execInProject, s.inProject}, args...)
	}
	base := filepath.Base(s.path)
	return append([]string{"sh", "-c", s.variables + `exec "$ENTROPY_INPUT_DIR/$0" "$@"`, base}, args...)
}
