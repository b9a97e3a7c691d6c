package journal

import (
	"context"
	"database/sql/driver"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// findNewest is among how many of the newest entities the end of an ID is looked for: no
// index helps there, and a person who waits should not notice.
const findNewest = 200_000

// Find returns the IDs, at most limit, of the entities of the kinds that a part of a
// generated ID may mean: the one that has it for its whole ID, else those that begin with
// it, else those of the newest entities that end with it.
func (r *Reader) Find(ctx context.Context, part string, limit int, kinds ...string) (ids []string, err error) {
	generated := int64(len(entropy.NewID()))
	err = r.with(ctx, func(c *conn) error {
		for _, sql := range []string{
			"SELECT name FROM entity WHERE name = ?1 || ?2 LIMIT ?4",
			"SELECT name FROM entity WHERE name >= ?1 || ?2 AND name < ?1 || ?2 || '~' AND length(name) = length(?1) + ?3 LIMIT ?4",
			"SELECT name FROM entity WHERE no > (SELECT max(no) FROM entity) - ?5 AND substr(name, " +
				"-length(?2)) = ?2 AND length(name) = length(?1) + ?3 AND substr(name, 1, length(?1)) = ?1 LIMIT ?4",
		} {
			for _, kind := range kinds {
				args := []driver.Value{kind + ":", part, generated, int64(limit - len(ids)), int64(findNewest)}
				if err := c.each(ctx, sql, args[:strings.Count(sql, "?5")+4], func(row []driver.Value) error {
					_, id := entropy.SplitEntity(str(row[0]))
					ids = append(ids, id)
					return nil
				}); err != nil {
					return err
				}
			}
			if len(ids) > 0 {
				return nil
			}
		}
		return nil
	})
	return ids, err
}
