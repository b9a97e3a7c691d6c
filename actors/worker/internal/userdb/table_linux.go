package userdb

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// table is a copy of one of the host's files, with additional entries. Jobs read it while it changes, so an entry never
// moves: a removed one becomes a comment, which a later entry of the same length replaces.
type table struct {
	host, path string
	file       *os.File
	copied     os.FileInfo // the host's file when it was copied
	start      int         // the offset of the first row
	rows       []row
}

type row struct {
	line string
	jobs int // how many jobs use it; 0 for a comment
}

// sync replaces the copy with a new file if the host's file has changed.
func (t *table) sync() error {
	now, err := os.Stat(t.host)
	if err != nil || os.SameFile(now, t.copied) && now.ModTime().Equal(t.copied.ModTime()) && now.Size() == t.copied.Size() {
		return err
	}
	content, err := os.ReadFile(t.host)
	if err != nil {
		return err
	}
	content = WithFinalNewline(content)
	start := len(content)
	for _, r := range t.rows {
		content = append(content, r.line...)
	}
	f, err := os.Create(t.path + ".new")
	if err != nil {
		return err
	}
	if _, err = f.Write(content); err == nil {
		err = cmp.Or(f.Chmod(0o644), os.Rename(f.Name(), t.path))
	}
	if err != nil {
		f.Close()
		return err
	}
	t.file.Close()
	t.file, t.copied, t.start = f, now, start
	return nil
}

func (t *table) find(line string) int {
	return slices.IndexFunc(t.rows, func(r row) bool { return r.line == line })
}

// add adds an entry. The caller must remove it, even after an error.
func (t *table) add(line string) error {
	i := t.find(line)
	if i < 0 {
		i = t.find(comment(line))
	}
	if i < 0 {
		i, t.rows = len(t.rows), append(t.rows, row{})
	}
	if t.rows[i].jobs++; t.rows[i].jobs > 1 {
		return nil
	}
	return t.write(i, line)
}

func (t *table) remove(line string) {
	i := t.find(line)
	if t.rows[i].jobs--; t.rows[i].jobs == 0 {
		_ = t.write(i, comment(line)) // the next sync repairs a failure
	}
}

func comment(line string) string { return strings.Repeat("#", len(line)-1) + "\n" }

func (t *table) write(i int, line string) error {
	offset := t.start
	for _, r := range t.rows[:i] {
		offset += len(r.line)
	}
	t.rows[i].line = line
	_, err := t.file.WriteAt([]byte(line), int64(offset))
	if err != nil {
		t.copied = nil
	}
	return err
}
