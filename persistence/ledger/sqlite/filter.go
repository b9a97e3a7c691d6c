package sqlite

import (
	"context"
	"database/sql"
	"hash/maphash"
)

// filter is a 4 MiB Bloom filter of event IDs that keeps all of an ID's bits in one word. It lets an import skip most
// index lookups: nearly all at a million IDs, and about three in four at ten million. A nil filter matches every ID.
type filter struct {
	seed  maphash.Seed
	words [1 << 19]uint64
}

// maxFiltered is the largest number of indexed IDs for which a filter is built, because building it blocks other
// writers.
const maxFiltered = 2_000_000

// filterOfIndex builds a filter from the event_id table. It returns nil if the table is too large.
func filterOfIndex(ctx context.Context, tx *sql.Tx) (*filter, error) {
	var large bool
	if err := tx.QueryRowContext(ctx, "SELECT (SELECT 1 FROM event_id LIMIT 1 OFFSET ?) IS NOT NULL", maxFiltered).Scan(&large); err != nil || large {
		return nil, err
	}
	f := &filter{seed: maphash.MakeSeed()}
	var id string
	if err := eachRow(ctx, tx, "SELECT id FROM event_id", nil, func(rows *sql.Rows) error {
		err := rows.Scan(&id)
		f.add(id)
		return err
	}); err != nil {
		return nil, err
	}
	return f, nil
}

func (f *filter) place(id string) (word *uint64, bits uint64) {
	h := maphash.String(f.seed, id)
	return &f.words[h>>24%uint64(len(f.words))], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63)
}

func (f *filter) add(id string) {
	if f != nil {
		word, bits := f.place(id)
		*word |= bits
	}
}

func (f *filter) mayHave(id string) bool {
	if f == nil {
		return true
	}
	word, bits := f.place(id)
	return *word&bits == bits
}
