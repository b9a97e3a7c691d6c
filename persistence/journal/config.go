package journal

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Config configures a [Journal]. Only Path is required.
type Config struct {
	// Path is the SQLite file. It is created if there is none; its directory must
	// exist. SQLite keeps two more files beside it while it is open: Path-wal, which
	// holds acknowledged events, and Path-shm.
	Path string
	// Logger receives messages for the operator. If nil, they are discarded.
	Logger *slog.Logger
	// Now is the wall clock, used only for row timestamps. nil means time.Now.
	Now func() time.Time
	// QueueLimit is the maximum number of appends waiting for the writer. An append that would exceed it, or bring
	// the queued data over 256 MiB, fails with CodeOverloaded. 0 means 16,384.
	QueueLimit int
	// MaxBatch is the maximum number of events per transaction. A single larger append is never split.
	// 0 means 2,048.
	MaxBatch int
	// Barrier, if set, is called after each commit, before the appends return and before the functions registered with
	// [Journal.Tap] run. If it fails, the commit's outcome is reported as unknown and the journal rejects all further
	// appends.
	Barrier func() error
	// Seal, if set, lets [Open] migrate the variables that earlier releases stored as plain text.
	Seal Sealer
	// CommitMark, for tests, is called by the writer just before each COMMIT (true)
	// and after it (false). nil in production.
	CommitMark func(inFlight bool)

	// unsafe opens the file with synchronous=NORMAL and skips the check that rejects that setting. It exists to show
	// that the durability tests can fail.
	unsafe bool
	// checkpointPages is the number of 4 KiB pages written to the WAL between checkpoints. 0 means 4,000.
	checkpointPages int
	// probeEvery is how often a journal on a full disk checks for free space. 0 means 2 s.
	probeEvery time.Duration
	// freeSpace returns the available bytes of a directory's file system. nil means system.Free.
	freeSpace func(dir string) (int64, error)
}

// Defaults of [Config].
const (
	DefaultQueueLimit = 16_384
	DefaultMaxBatch   = 2_048
)

// maxBatchBytes limits the size of a transaction, in addition to MaxBatch, so that large specs do not produce a
// commit of hundreds of megabytes.
const maxBatchBytes = 16 << 20

// maxQueueBytes limits the total size of the queued appends, in addition to QueueLimit.
const maxQueueBytes = 256 << 20

func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Now == nil {
		c.Now = time.Now
	}
	c.QueueLimit = cmp.Or(c.QueueLimit, DefaultQueueLimit)
	c.MaxBatch = cmp.Or(c.MaxBatch, DefaultMaxBatch)
	if c.CommitMark == nil {
		c.CommitMark = func(bool) {}
	}
	if c.freeSpace == nil {
		c.freeSpace = system.Free
	}
	c.checkpointPages = cmp.Or(c.checkpointPages, 4_000)
	c.probeEvery = cmp.Or(c.probeEvery, 2*time.Second)
	return c
}

// synchronous returns the value of PRAGMA synchronous for write connections.
func (c *Config) synchronous() string {
	if c.unsafe {
		return "NORMAL"
	}
	return synchronous
}

func (c Config) validate() error {
	var problems []error
	if c.Path == "" {
		problems = append(problems, errors.New("the path is empty"))
	}
	if c.QueueLimit < 1 {
		problems = append(problems, fmt.Errorf("QueueLimit is %d, it must be positive", c.QueueLimit))
	}
	if c.MaxBatch < 1 {
		problems = append(problems, fmt.Errorf("MaxBatch is %d, it must be positive", c.MaxBatch))
	}
	if err := errors.Join(problems...); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "journal: %v", err)
	}
	return nil
}
