package sqlite

import (
	"bytes"
	"context"
	"database/sql"
	"errors"

	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// hideVariables migrates to format 9. It hides the variables in the copied events of --here and sbatch, which earlier
// releases stored as plain text. The journal keeps the values.
func hideVariables(ctx context.Context, tx *sql.Tx) error {
	if _, err := tx.ExecContext(ctx, "PRAGMA secure_delete=ON"); err != nil {
		return err
	}
	for row := int64(0); ; {
		var heads, bodies []byte
		const next = `SELECT row, heads, bodies FROM pack WHERE row > ? AND instr(bodies, CAST('"env":{' AS BLOB)) ORDER BY row LIMIT 1`
		if err := tx.QueryRowContext(ctx, next, row).Scan(&row, &heads, &bodies); errors.Is(err, sql.ErrNoRows) {
			_, err = tx.ExecContext(ctx, "PRAGMA secure_delete=OFF")
			return err
		} else if err != nil {
			return err
		}
		pack, err := unpack(nil, heads, bodies)
		if err != nil {
			return err
		}
		heads, bodies = nil, nil
		for i := range pack {
			s := &pack[i]
			exported := bytes.Contains(s.body, []byte(`"here":{`)) || bytes.Contains(s.body, []byte(`"batch":{`))
			if s.origin == Origin && exported && s.crc == s.checksum(nil) { // a damaged event must stay recognizable
				s.body = redact.Mask(redact.Mask(s.body, "attrs.spec.env"), "attrs.spec.job.env")
				s.crc = s.checksum(nil)
			}
			heads, bodies = s.appendHead(heads), append(bodies, s.body...)
		}
		if _, err := tx.ExecContext(ctx, "UPDATE pack SET heads = ?, bodies = ? WHERE row = ?", heads, bodies, row); err != nil {
			return err
		}
	}
}
