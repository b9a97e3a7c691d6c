package journal

import (
	"database/sql/driver"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"testing"
)

// Rows read back as they were added, whatever the patterns of their columns.
func TestInserterStoresEveryShape(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := connect(filepath.Join(t.TempDir(), "db"), modeCreate, "OFF")
	check(err)
	defer c.Close()
	check(c.run("CREATE TABLE t(a, b, c, d)"))
	in, err := c.inserter("t", "a", "b", "c", "d")
	check(err)
	defer func() { check(in.close()) }()
	random := rand.New(rand.NewPCG(1, 2))
	var got, want []driver.Value
	for range 5 * maxShapes {
		kinds := random.Perm(7)[:4]
		for i := range 60 + random.Int64N(80) {
			values := []driver.Value{nil, "same", i, i - 9, min(i, 62), i / 63, []byte{byte(i)}}
			for _, kind := range kinds {
				want = append(want, values[kind])
			}
			in.add(want[len(want)-4:]...)
		}
		check(in.flush())
	}
	check(c.each(t.Context(), "SELECT * FROM t ORDER BY rowid", nil, func(row []driver.Value) error { got = append(got, row...); return nil }))
	if !reflect.DeepEqual(got, want) || len(in.shaped) != maxShapes {
		t.Errorf("the rows differ, with %d shapes", len(in.shaped))
	}
}
