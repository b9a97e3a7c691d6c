//go:build unix

// Package replica examines a control plane's data directory for replication: how recent its data is, and whether
// the data is intact. Both synchronous pairs and asynchronous standbys use it.
package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	"github.com/entropy-fabric/entropy/persistence/backup"
	"github.com/entropy-fabric/entropy/persistence/journal"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// The databases of a data directory.
const (
	journalFile = "journal.db"
	ledgerFile  = "ledger.db"
	outputFile  = "store/" + artifact.PackedFile
)

var databases = []string{journalFile, ledgerFile, outputFile}

// Dir is a data directory. A control plane may have it open, but no [backup.Receiver] may be replicating into it.
type Dir struct {
	Path       string
	LedgerKeep time.Duration // how long the ledger keeps events; negative means forever
	// LostInStore takes the paths of missing files, and returns those that the artifact store should still have.
	LostInStore func(ctx context.Context, dir, journalFile string, gone []string) ([]string, error)
}

func (d Dir) join(rel string) string { return filepath.Join(d.Path, rel) }

// Position returns the journal position contained in h.
func Position(h failover.History) entropy.Position {
	return entropy.Position{Epoch: h.Epoch, Seq: h.Seq}
}

// HistoryAt converts a journal position to a History. The fields for the other databases stay zero.
func HistoryAt(position string) failover.History {
	pos, _ := core.ParsePosition(position) // an invalid position counts as unknown
	return failover.History{Epoch: pos.Epoch, Seq: pos.Seq}
}

// History reads the newest entries of the databases. After an error the result is zero.
func (d Dir) History(ctx context.Context) (h failover.History, err error) {
	rows, event, err := ledgerdb.Newest(ctx, d.join(ledgerFile), 0)
	if err != nil {
		return h, unreadable(ledgerFile, err)
	}
	output, err := artifact.NewestPacked(ctx, d.join(outputFile), "")
	if err != nil {
		return h, unreadable(outputFile, err)
	}
	r, err := journal.OpenReader(ctx, d.join(journalFile))
	if err != nil {
		return h, unreadable(journalFile, err)
	}
	defer r.Close() //nolint:errcheck // it was only read
	page, err := r.Events(ctx, entropy.EventFilter{Latest: true})
	if err != nil {
		return h, unreadable(journalFile, err)
	}
	return failover.History{Epoch: page.Next.Epoch, Seq: page.Next.Seq, Rows: rows,
		Event: event.Row, At: max(0, event.ReceivedAt.UnixMicro()), Output: string(output), Repair: d.lastRepair()}, nil
}

// repairMark is the name prefix of an empty marker file, followed by the time of a repair. The marker is needed
// because the journal's position does not reveal that old events were lost.
const repairMark = journalFile + ".events-lost-"

// NoteRepair records that a repair has lost events, so that a standby keeps its copy of those events.
func (d Dir) NoteRepair(owner fs.FileInfo) error {
	path := d.join(repairMark + time.Now().UTC().Format(timeInName))
	return errors.Join(atomicfile.Write(path, nil, 0o600), system.GiveTo(path, owner))
}

func (d Dir) lastRepair() string {
	names, _ := fs.Glob(os.DirFS(d.Path), repairMark+"*Z") // the pattern is valid
	return slices.Max(append(names, ""))
}

func unreadable(rel string, err error) error { return fmt.Errorf("it cannot read %s: %w", rel, err) }

// Lacks compares the directory with h, the history of another copy. It returns the name of a local database that lacks
// some of that copy's data, or "" if none does.
func (d Dir) Lacks(ctx context.Context, h failover.History) (string, error) {
	r, err := journal.OpenReader(ctx, d.join(journalFile))
	if err != nil {
		return "", unreadable(journalFile, err)
	}
	defer r.Close() //nolint:errcheck // it was only read
	if h.Epoch != 0 && (!r.Contains(Position(h)) || d.lastRepair() > h.Repair) {
		return journalFile, nil
	}
	if at := time.UnixMicro(h.At); h.Event != 0 && (d.LedgerKeep < 0 || time.Since(at) < d.LedgerKeep) {
		if _, event, err := ledgerdb.Newest(ctx, d.join(ledgerFile), h.Event); err != nil {
			return "", unreadable(ledgerFile, err)
		} else if event.Row != h.Event || !event.ReceivedAt.Equal(at) {
			return ledgerFile, nil
		}
	}
	if h.Output == "" {
		return "", nil
	}
	if output, err := artifact.NewestPacked(ctx, d.join(outputFile), entropy.AssignmentID(h.Output)); err != nil {
		return "", unreadable(outputFile, err)
	} else if string(output) == h.Output {
		return "", nil
	}
	// The output is missing, but retention may have removed it on purpose, so ask the journal whether it is still
	// needed. The "0" in the path below is a placeholder, because LostInStore ignores a log's subdirectory.
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // the partner is waiting; a timeout only makes it save a needless copy of its data
	defer cancel()
	lost, err := d.LostInStore(ctx, d.Path, journalFile, []string{"store/log/0/" + h.Output + ".stdout"})
	if len(lost) > 0 || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return outputFile, nil
	}
	return "", err
}

// Holdings describes what a standby already has: the size and modification time of each plain file, and the checksum of
// each database page. It omits damaged plain files, so that the primary sends them again.
func (d Dir) Holdings(damaged map[string]bool) ([]backup.Stamp, map[string][]byte, error) {
	pages, err := backup.PageSums(d.Path)
	files, failed := backup.Stamps(d.Path)
	return slices.DeleteFunc(files, func(f backup.Stamp) bool { return damaged[f.File] }), pages, errors.Join(err, failed)
}
