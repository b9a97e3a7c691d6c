// Package terminal makes pseudo-terminals and sets the one that a person sits at.
// It is the only package that knows the libraries for that.
package terminal

import (
	"os"
	"sync"

	"github.com/creack/pty"
	"golang.org/x/term"
)

// Open returns a new pseudo-terminal: the side of whoever plays the person, and
// that of the processes on it. Sizes of 0 mean 24 rows of 80 columns.
func Open(rows, cols int) (person, processes *os.File, err error) {
	person, processes, err = pty.Open()
	if err != nil {
		return nil, nil, err
	}
	if rows == 0 || cols == 0 {
		rows, cols = 24, 80
	}
	if err := Resize(person, rows, cols); err != nil {
		person.Close()
		processes.Close()
		return nil, nil, err
	}
	return person, processes, nil
}

// Resize sets the size of a terminal and tells the processes on it.
func Resize(f *os.File, rows, cols int) error {
	return pty.Setsize(f, &pty.Winsize{Rows: uint16(rows), Cols: uint16(cols)})
}

// Size returns the size of a terminal.
func Size(f *os.File) (rows, cols int, err error) {
	cols, rows, err = term.GetSize(int(f.Fd()))
	return rows, cols, err
}

// Raw makes a terminal pass on every key as it is, and returns what sets it back.
// That may be called more than once.
func Raw(f *os.File) (restore func(), err error) {
	state, err := term.MakeRaw(int(f.Fd()))
	if err != nil {
		return nil, err
	}
	return sync.OnceFunc(func() { _ = term.Restore(int(f.Fd()), state) }), nil // a terminal that is gone needs none
}

// Secret reads a line that a person types without showing it.
func Secret(f *os.File) (string, error) {
	b, err := term.ReadPassword(int(f.Fd()))
	return string(b), err
}

// Is reports whether v is a file that is a terminal.
func Is(v any) (*os.File, bool) {
	f, ok := v.(*os.File)
	return f, ok && term.IsTerminal(int(f.Fd()))
}
