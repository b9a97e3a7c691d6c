package submit

import (
	"bufio"
	"cmp"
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
	"github.com/entropy-fabric/entropy/internal/files/mountguard"
	"github.com/entropy-fabric/entropy/internal/files/runnable"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// script is a local file that is uploaded and run as a job. Its header may contain flags.
type script struct {
	inProject string // path within the job's project; "" if the script is uploaded as an input
	batch     bool   // submitted by sbatch, which takes an idempotency key only from the header

	path       string
	shipped    string // the file to upload: path, or a copy without the byte-order mark
	directives []directive
	translated directive // the flags for the foreign lines
	foreign    []foreignLine
	variables  string   // shell code that exports the Slurm or PBS variables
	late       []string // the note about the first directive after the first command
	quotes     bool     // the lines so far may have begun a here-document or a string, with another script in it
	notes      []string // messages for the user about the header
}

// directive is one line "#ENTROPY FLAGS…" of a header.
type directive struct {
	line  int
	words []string
}

const (
	directiveMark = "#ENTROPY"
	maxHeader     = 64 << 10 // bytes of a script that are scanned for directives
)

// readScript examines the first word of the job's command, and reads the local program of that name if it should be
// uploaded. That is the case for a script, whose header flags are read too, and for a binary given by a relative path.
// It returns nil if the word names a command on the worker, and an error if the file cannot be executed anywhere.
func (f *Flags) readScript(word string) (*script, error) {
	info, err := os.Stat(word)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() || f.Spec.Handler != "" {
		return nil, nil // placeCommand checks this case
	}
	if err != nil {
		return nil, cli.Usagef("%s: %v", word, err)
	}
	s := &script{path: word, shipped: word}
	if err := s.stripBOM(); err != nil {
		return nil, cli.Usagef("%s: %v", word, err)
	}
	p, err := runnable.Read(s.shipped)
	if err != nil || p.Interpreter == "" {
		switch _, elsewhere := exec.LookPath(word); {
		case f.Spec.Cwd != "" || f.Spec.Image != "", // word may name a different file in that directory or image
			err == nil && filepath.IsAbs(word),
			!strings.Contains(word, "/") && elsewhere == nil:
			s.close()
			return nil, nil
		}
	}
	if err == nil {
		err = f.checkInterpreter(word, p)
	}
	if err == nil && p.Interpreter != "" {
		err = s.readHeader()
	}
	if err == nil {
		s.notes, err = s.translateForeign(time.Now())
		s.notes = append(s.notes, s.late...)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// stripBOM makes a temporary copy of the script without its byte-order mark, if it has one. The mark would hide the #!
// line from Linux.
func (s *script) stripBOM() error {
	file, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer file.Close()
	mark := make([]byte, 5)
	if _, err := io.ReadFull(file, mark); err != nil || string(mark) != "\ufeff#!" {
		return nil // no mark, or too short to have one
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

// close removes the temporary copy, if there is one.
func (s *script) close() {
	if s.shipped != s.path {
		os.RemoveAll(filepath.Dir(s.shipped))
	}
}

// checkInterpreter returns an error if a script's interpreter is not installed locally. It checks only when the workers
// probably resemble this machine: it runs Linux, and the job requests no image, label or worker.
func (f *Flags) checkInterpreter(name string, p runnable.Program) error {
	if f.Spec.Image != "" || len(f.require) > 0 || f.worker != "" || runtime.GOOS != "linux" {
		return nil
	}
	// An interpreter on a mount that does not respond is probably installed.
	if missing, _ := mountguard.Read(p.Interpreter, func(string) (string, error) { return p.Missing(), nil }); missing != "" {
		return cli.Usagef("%s needs the interpreter %s, which is not installed on this machine", name, missing).
			WithHint("fix the script's #! line; if the workers have the interpreter, add --require os=linux to skip this check")
	}
	return nil
}

// readHeader reads the directives before a script's first command. #ENTROPY lines may also follow shell setup
// commands such as set and export, but #SBATCH and #PBS lines may not.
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
		if _, err := splitWords(line); !comment && (err != nil && !strings.HasSuffix(line, `\`) || strings.Contains(line, "<<")) {
			s.quotes = true
		}
	}
	if err := lines.Err(); err != nil && !errors.Is(err, bufio.ErrTooLong) { // such a long line cannot be a directive
		return cli.Usagef("%s: %v", s.path, err)
	}
	return nil
}

// setup matches commands that only configure the shell.
var setup = lazyregexp.New(`^(set|shopt|export|unset|alias|module|ml|source|\.|ulimit|umask|cd|declare|typeset|readonly)(\s|$)|^[A-Za-z_]\w*=`)

// read records the directive on line n, if there is one.
func (s *script) read(n int, line string, header, comments bool) error {
	for _, mark := range []string{directiveMark, slurmMark, pbsMark} {
		rest, ok := strings.CutPrefix(line, mark)
		if !ok || rest != "" && rest[0] != ' ' && rest[0] != '\t' && (rest[0] != '-' || mark == directiveMark) { // Slurm needs no space
			continue
		}
		if mark == directiveMark && !header && !s.quotes {
			return cli.Usagef("%s:%d: %s comes after the first command", s.path, n, mark).WithHint("move the line up, or disable it with a second #")
		}
		if mark == directiveMark && !header || mark != directiveMark && !comments { // Slurm ignores it too
			if s.late == nil {
				s.late = []string{fmt.Sprintf("%s:%d: %s is ignored because it comes after the first command", s.path, n, mark)}
			}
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

// flags returns the header's flags, overridden by those on the command line. A header may only describe the job: it
// cannot set the job's ID or CLI options such as --wait.
func (s *script) flags(given *pflag.FlagSet) (*Flags, error) {
	merged := new(Flags)
	header := pflag.NewFlagSet(s.path, pflag.ContinueOnError)
	header.Usage = func() {}
	merged.Register(header)
	var array string // of the foreign lines, which an #ENTROPY line may override
	for i, d := range append([]directive{s.translated}, s.directives...) {
		if err := header.Parse(d.words); err != nil {
			return nil, cli.Usagef("%s:%d: %v", s.path, d.line, err).WithHint("%s lines take the flags of entropy submit; see entropy help submit", directiveMark)
		}
		if i == 0 {
			array, merged.Array = merged.Array, ""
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
	merged.Array = cmp.Or(merged.Array, array)
	if err := override(header, given); err != nil {
		return nil, err
	}
	dir := merged.ProjectDir
	if info, err := os.Stat(s.shipped); merged.Here && err == nil && info.Mode()&0o100 != 0 { // otherwise only an uploaded copy can be executed
		dir = "."
	}
	if s.inProject = PathBelow(dir, s.shipped); s.inProject == "" {
		merged.input = append(slices.DeleteFunc(merged.input, func(p string) bool { return filepath.Clean(p) == filepath.Clean(s.path) }), s.shipped)
	}
	merged.script = s.shipped
	return merged, nil
}

// override copies the flags that were set in src to dst. A repeatable flag replaces all of its values in dst.
func override(dst, src *pflag.FlagSet) (err error) {
	src.Visit(func(f *pflag.Flag) {
		to := dst.Lookup(f.Name)
		if to == nil || err != nil {
			return // not a job flag
		}
		to.Changed = true
		if from, ok := f.Value.(pflag.SliceValue); ok {
			err = to.Value.(pflag.SliceValue).Replace(from.GetSlice())
			return
		}
		if once, ok := to.Value.(onceFlag); ok {
			*once.value = ""
		}
		err = to.Value.Set(f.Value.String())
	})
	return err
}

// execInProject is the last part of the "sh -c" command that runs a script located in the job's project. $0 is the
// script's path within the project.
const execInProject = `exec "./$0" "$@"`

// argv returns the command line that runs the uploaded script through its #! line, in the job's directory.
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
