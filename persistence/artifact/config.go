package artifact

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
)

// Config configures a [Store]. Only Dir is required.
type Config struct {
	// Dir is the store's directory, which is created if necessary. Only one process may use it at a time.
	Dir string
	// Logger receives errors that are not returned to a caller, such as a failed cleanup. If nil, they are discarded.
	Logger *slog.Logger
	// MaxBlob is the maximum size of a blob, in bytes; 0 means 64 GiB.
	MaxBlob int64
	// MaxLog limits the bytes kept for each output stream of an assignment. A longer stream keeps its beginning and
	// its end. 0 means 4 GiB.
	MaxLog int64
	// MaxStaged limits the bytes that one assignment may have staged at a time; 0 means 256 GiB. The number of
	// staged files is limited by jobs.MaxJobArtifacts.
	MaxStaged int64
	// MaxEvidence limits the total bytes of unpublished files kept from ended assignments. The oldest are removed
	// first. 0 means 16 GiB; a negative value keeps nothing.
	MaxEvidence int64
	// Reserve is the free space, in bytes, that all content must leave on the store's file system, for the journal.
	// Items of up to 64 KiB leave half of it. 0 means an eighth of the disk up to 1 GiB, or 0.2% up to 64 GiB if that is
	// more; a negative value reserves nothing.
	Reserve int64
	// Replica, if set, is notified of each complete file before the file is renamed into the store.
	Replica Replica
}

// Replica is a standby's copy of the store, to which large files are sent before they are committed.
type Replica interface {
	// SendAhead is called before a file is renamed, with its old and new paths. It may block.
	SendAhead(from, to string)
}

func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	for _, d := range []struct {
		field *int64
		value int64
	}{{&c.MaxBlob, 64 << 30}, {&c.MaxLog, longlog.DefaultLimit}, {&c.MaxStaged, 256 << 30}, {&c.MaxEvidence, 16 << 30}} {
		if *d.field == 0 {
			*d.field = d.value
		}
	}
	return c
}

func (c Config) validate() error {
	var errs []error
	if c.Dir == "" {
		errs = append(errs, errors.New("the directory is not set"))
	}
	for _, d := range []struct {
		name  string
		value int64
	}{{"MaxBlob", c.MaxBlob}, {"MaxLog", c.MaxLog}, {"MaxStaged", c.MaxStaged}} {
		if d.value < 0 {
			errs = append(errs, fmt.Errorf("%s must not be negative", d.name))
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return entropy.Errorf(entropy.CodeInvalid, "artifact store: %v", errors.Join(errs...))
}
