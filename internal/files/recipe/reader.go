package recipe

import (
	"bytes"
	"io"
	"path"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// reader reads a job's files within a budget. Once that is spent, no file exists.
type reader struct {
	Budget
	files Files // may be nil
}

func (r *reader) read(name string) ([]byte, bool) {
	if r.files == nil || !r.Spend(itemSteps+len(name)) || !jobs.LocalPath(name) {
		return nil, false
	}
	raw, ok := r.files.Read(name)
	if ok {
		r.File = name
		r.Spend(1024 + len(raw)/8)
	}
	return raw, ok
}

func (r *reader) exists(name string) bool {
	_, ok := r.read(name)
	return ok
}

// text returns the content of a file, or "" if there is none.
func (r *reader) text(name string) string {
	raw, _ := r.read(name)
	if !r.Spend(textSteps * len(raw)) {
		return ""
	}
	return decode(raw)
}

func (r *reader) pyproject(dir string) (p pyproject) {
	_, _ = r.decodeTOML(r.text(path.Join(dir, pyprojectFile)), &p) // the build reports an invalid file
	return p
}

// decode converts text to UTF-8 with line feeds. It returns compressed or undecodable content unchanged.
func decode(raw []byte) string {
	hasMagic := func(magic string) bool { return bytes.HasPrefix(raw, []byte(magic)) }
	if len(raw) == 0 || hasMagic("\x1f\x8b") || hasMagic("\x28\xb5\x2f\xfd") || hasMagic("BZh") { // package textfile would decompress these
		return string(raw)
	}
	if r, err := textfile.NewReader(bytes.NewReader(raw), textfile.Options{}); err == nil {
		if text, err := io.ReadAll(io.LimitReader(r, MaxFile)); err == nil {
			return string(text)
		}
	}
	return string(raw)
}
