//go:build !cgo

package sqlite3

import (
	"database/sql/driver"
	"errors"
	"math"
	"syscall"

	_ "github.com/mattn/go-sqlite3" // says at each sql.Open that there is no cgo
)

// SQLiteDriver opens no file: there is no SQLite in this program.
type SQLiteDriver struct{}

// Open fails.
func (*SQLiteDriver) Open(string) (driver.Conn, error) {
	return nil, errors.New("this program was built without cgo, so it has no SQLite")
}

// SQLiteConn is an open file, of which there are none.
type SQLiteConn struct{ connection }

type connection interface {
	driver.Conn
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	AutoCommit() bool
	RegisterFunc(name string, impl any, pure bool) error
}

// Error is what SQLite says of a failure.
type Error struct {
	Code, ExtendedCode int
	SystemErrno        syscall.Errno
}

// Error returns nothing: nobody makes one.
func (Error) Error() string { return "" }

// Version returns one that nothing is too new for: whoever opens a file is told what is
// missing, and not that it is old.
func Version() (name string, number int, source string) { return "none", math.MaxInt32, "" }
