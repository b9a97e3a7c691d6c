package sqlite

import (
	"context"
	"database/sql"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
)

// earlierFile is the file name of the imports that addImports creates.
const earlierFile = "(before 0.5.0)"

// addImports migrates to format 8, whose index has the row of each ID. Earlier formats did not tell files from other
// HTTP requests, so all events that arrived over HTTP become one import for each source.
func addImports(ctx context.Context, tx *sql.Tx) error {
	if _, err := tx.ExecContext(ctx, schema8); err != nil {
		return err
	}
	var index ids
	var found []analysis.Import
	rows := map[string]*imports.Rows{} // by source
	err := walkPacks(ctx, tx, 0, func(pack []stored, _ supplies) error {
		for i := range pack {
			s := &pack[i]
			if index.add(strings.Clone(s.id), s.row); !strings.HasPrefix(s.origin, "http:") {
				continue
			}
			source := s.event().Source.System
			if rows[source] == nil {
				rows[source] = new(imports.Rows)
				found = append(found, analysis.Import{File: earlierFile, Source: source, StartedAt: time.UnixMicro(s.received)})
			}
			rows[source].Add(s.row)
		}
		if len(index.waiting) < 5*mostWaiting {
			return nil
		}
		return index.move(ctx, tx, len(index.waiting))
	})
	for i := 0; err == nil && i < len(found); i++ {
		m := &found[i]
		if err = addImport(ctx, tx, m); err == nil {
			err = setResult(ctx, tx, m.ID, analysis.ImportChange{ID: m.ID})
		}
		if err == nil {
			err = addSupply(ctx, tx, m.ID, *rows[m.Source])
		}
	}
	if err != nil {
		return err
	}
	return index.move(ctx, tx, len(index.waiting))
}
