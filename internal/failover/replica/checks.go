//go:build unix

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/settings"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	"github.com/entropy-fabric/entropy/persistence/backup"
	"github.com/entropy-fabric/entropy/persistence/journal"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

const secretsFolder = "secrets/"

// Checks returns the directory's integrity checks, which call damaged for each damaged file.
func (d Dir) Checks(damaged func(rel string, err error)) *backup.Checks {
	return &backup.Checks{Guarded: guarded, Verify: d.verify, Lost: d.lost, Damaged: damaged}
}

// guarded omits the token files: a control plane serves without them, so their content must not prevent a failover.
func guarded(rel string) bool {
	within := func(folder string) bool { return strings.HasPrefix(rel, folder) }
	return slices.Contains(keyFiles, rel) || slices.Contains(databases, rel) || rel == settings.File ||
		slices.ContainsFunc([]string{"store/blob/", "store/checkpoint/", "store/log/", "archive/", secretsFolder}, within) && !strings.Contains(rel, "/.")
}

func (d Dir) verify(ctx context.Context, rel string) error {
	switch rel {
	case journalFile:
		report, err := journal.VerifyFile(ctx, d.join(rel))
		if err == nil && !report.OK() {
			err = fmt.Errorf("%s", report.Problems[0])
		}
		return err
	case ledgerFile:
		return ledgerdb.Verify(ctx, d.join(rel))
	case outputFile:
		return artifact.VerifyPacked(ctx, d.join(rel))
	}
	return d.verifyKey(rel)
}

func (d Dir) lost(ctx context.Context, gone []string) ([]string, error) {
	lost, err := d.LostInStore(ctx, d.Path, journalFile, gone)
	needed := slices.Clone(keyFiles)
	if err == nil && slices.ContainsFunc(gone, func(rel string) bool { return strings.HasPrefix(rel, secretsFolder) }) {
		var r *journal.Reader
		if r, err = journal.OpenReader(ctx, d.join(journalFile)); err != nil {
			return nil, err
		}
		err = errors.Join(r.Documents(ctx, auth.KindSecret, func(doc core.Document) error {
			needed = append(needed, secretsFolder+doc.(*auth.Secret).File)
			return nil
		}), r.Close())
	}
	return append(lost, slices.DeleteFunc(needed, func(rel string) bool { return !slices.Contains(gone, rel) })...), err
}
