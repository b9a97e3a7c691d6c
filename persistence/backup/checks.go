package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Checks tells a [Ship] and a [Receiver] how to recognize damage in their own data directory, so
// that it never replaces a good copy. Paths are relative to that directory. All fields are required.
type Checks struct {
	// Guarded reports whether a file is important enough to be checked for loss and damage.
	Guarded func(rel string) bool
	// Verify reads a database or a guarded file, and returns an error if it is damaged.
	Verify func(ctx context.Context, rel string) error
	// Lost takes the paths of missing files, and returns those that should still exist.
	Lost func(ctx context.Context, gone []string) ([]string, error)
	// Damaged is called for a damaged or lost file. If replication can continue without the file, Damaged is called
	// again in each round.
	Damaged func(rel string, err error)
}

// guards reports whether rel is a file, other than a database, for which c.Guarded is true.
func (c *Checks) guards(rel string) bool { return filepath.Ext(rel) != ".db" && c.needs(rel) }

func (c *Checks) needs(rel string) bool { return c != nil && c.Guarded(rel) }

// damage is a damaged or lost file.
type damage struct {
	rel string
	why error
}

func (d damage) Error() string { return d.rel + " is damaged: " + d.why.Error() }

var errMissing = errors.New("it is missing")

// report calls c.Damaged for a damaged file, and returns the damage as an error.
func (c *Checks) report(rel string, why error) error {
	if c != nil {
		c.Damaged(rel, damage{rel, why})
	}
	return damage{rel, why}
}

// verifyFile returns an error if the file rel in dir is damaged. A file that has been removed does not count as
// damaged.
func (c *Checks) verifyFile(ctx context.Context, dir, rel string) (err error) {
	defer func() {
		if errors.Is(err, fs.ErrNotExist) || ctx.Err() != nil {
			err = nil
		}
	}()
	f, err := os.Open(filepath.Join(dir, rel))
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it was only read
	info, err := f.Stat()
	if err != nil {
		return err
	}
	switch bad, err := hashMismatch(ctx, rel, f, info.Size()); {
	case err != nil:
		return err
	case bad:
		return errors.New("it does not match its hash")
	}
	return c.Verify(ctx, rel)
}

const (
	scrubRest  = 100 // scrubFiles sleeps this many times as long as it works, so it uses 1% of a CPU
	scrubPause = 5 * time.Second
)

// scrubFiles verifies the guarded files in a loop until ctx is done, and sends the damaged ones on the channel.
func (c *Checks) scrubFiles(ctx context.Context, dir string, found chan<- damage) {
	began := time.Now()
	visit := func(rel string, e fs.DirEntry, _ error) error {
		if e != nil && e.Type().IsRegular() && !unfinished(rel) && c.guards(rel) {
			if err := c.verifyFile(ctx, dir, rel); err != nil {
				select {
				case found <- damage{rel, err}:
				case <-ctx.Done():
				}
				began = time.Now()
			}
		}
		if worked := time.Since(began); worked > scrubPause/scrubRest {
			_ = retry.Sleep(ctx, scrubRest*worked) // ctx is checked below
			began = time.Now()
		}
		return ctx.Err()
	}
	for datadir.Walk(dir, visit) == nil && retry.Sleep(ctx, scrubPause) == nil {
		began = time.Now()
	}
}
