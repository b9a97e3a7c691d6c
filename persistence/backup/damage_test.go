package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// checked is a replica with Ship.Checks set.
type checked struct {
	*replica
	checks   *Checks
	verified int
	verdict  error // the result that verifying the journal returns
	damaged  map[string]bool
}

func newChecked(t *testing.T) *checked {
	t.Parallel()
	c := &checked{replica: newReplica(t), damaged: map[string]bool{}}
	c.checks = &Checks{Guarded: func(rel string) bool { return rel == "journal.db" || below(rel, "store") }, Damaged: func(rel string, _ error) { c.damaged[rel] = true },
		Lost: func(_ context.Context, gone []string) ([]string, error) {
			return slices.DeleteFunc(slices.Clone(gone), func(rel string) bool { return strings.HasSuffix(rel, "pruned") }), nil
		},
		Verify: func(_ context.Context, rel string) error {
			if rel != "journal.db" {
				return nil
			}
			c.verified++
			return c.verdict
		}}
	for range 3 {
		c.commit()
	}
	c.must(checkpoint(t.Context(), c.dir+"/journal.db", "TRUNCATE"))
	c.round()
	c.reconnect()
	c.round()
	return c
}

func (c *checked) reconnect() { c.connect(); c.ship.Checks = c.checks }

// flip inverts a byte. The file stays open, because closing it would drop SQLite's locks.
func (c *checked) flip(path string, at int64) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	c.must(err)
	c.Cleanup(func() { f.Close() })
	b := []byte{0}
	f.ReadAt(b, at)
	_, err = f.WriteAt([]byte{^b[0]}, at)
	c.must(err)
}

// proves P-7: damage anywhere in a database is never replicated to the standby.
func TestDamageIsNotSent(t *testing.T) {
	for name, damage := range map[string]func(c *checked){
		"a page that is changed next":                func(c *checked) { c.flip(c.dir+"/journal.db", 8000); c.commit() },
		"an idle page":                               func(c *checked) { c.flip(c.dir+"/journal.db", 9000); c.ship.guard.scrubbed = time.Time{} },
		"an unsent commit":                           func(c *checked) { c.commit(); c.flip(c.dir+"/journal.db-wal", 500); c.commit() },
		"the log's header":                           func(c *checked) { c.commit(); c.flip(c.dir+"/journal.db-wal", 17) },
		"a removed log":                              func(c *checked) { c.must(os.Remove(c.dir + "/journal.db-wal")); c.commit() },
		"a removed database":                         func(c *checked) { c.must(os.Remove(c.dir + "/journal.db")) },
		"a page between two streams":                 func(c *checked) { c.flip(c.dir+"/journal.db", 9000); c.reconnect() },
		"a page that is changed between two streams": func(c *checked) { c.flip(c.dir+"/journal.db", 8000); c.commit(); c.reconnect() },
	} {
		t.Run(name, func(t *testing.T) {
			c := newChecked(t)
			c.verdict, c.ship.guard.scrubbed = errors.New("bad"), time.Now().Add(time.Hour)
			damage(c)
			if err := c.ship.Round(t.Context(), ""); err == nil || !c.damaged["journal.db"] || strings.Contains(c.stream.String(), `"commit"`) {
				t.Errorf("the round returns %v, and reports %v", err, c.damaged)
			}
		})
	}
}

// Reconnecting does not trigger a full verification of the primary's database if commits account for all differing
// pages. Damage on the standby does trigger one, before the primary's pages overwrite the standby's.
func TestOnlyUnexplainedPagesAreVerified(t *testing.T) {
	c := newChecked(t)
	for range 2 {
		c.commit()
		c.reconnect()
		c.round()
	}
	if c.verified != 0 {
		t.Fatalf("%d verifications", c.verified)
	}
	c.flip(c.copied+"/journal.db", 4096)
	c.reconnect()
	if c.round(); c.verified != 1 || c.newest(c.copied) != c.n {
		t.Errorf("%d verifications", c.verified)
	}
}

func TestStandbyKeepsLostAndDamagedFiles(t *testing.T) {
	c := newChecked(t)
	const lost, pruned, log = "store/blob/lost", "store/blob/pruned", "store/log/cut"
	cut := fmt.Sprintf("store/blob/%x", sha256.Sum256([]byte("whole")))
	for _, rel := range []string{lost, pruned, cut, log} {
		write(t, c.dir, rel, "whole")
	}
	c.round()
	c.must(errors.Join(os.Remove(c.dir+"/"+lost), os.Remove(c.dir+"/"+pruned), os.Truncate(c.dir+"/"+cut, 2), os.Truncate(c.dir+"/"+log, 0)))
	for range 2 {
		await.Until(t, "the reports", func() bool { c.round(); return c.damaged[lost] && c.damaged[cut] && c.damaged[log] })
		c.has(lost, "whole")
		c.has(log, "whole")
		c.has(cut, "whole")
		c.has(pruned, "")
		clear(c.damaged)
		c.reconnect()
	}
}

func TestStandbyAuditsItsCopy(t *testing.T) {
	for rel, damage := range map[string]func(c *checked){
		"journal.db":   func(c *checked) { c.flip(c.copied+"/journal.db", 9000) },
		"store/blob/x": func(c *checked) { c.must(os.RemoveAll(c.copied + "/store")) },
	} {
		t.Run(rel, func(t *testing.T) {
			c := newChecked(t)
			write(t, c.dir, "store/blob/x", "x")
			c.reconnect()
			r := Receiver{Dir: c.copied, Checks: c.checks, Pages: maps.Clone(c.ship.Pages), Stored: func(Commit) error { damage(c); return nil }}
			c.must(c.ship.Round(t.Context(), ""))
			if err := r.From(t.Context(), &c.stream); errors.Is(err, io.EOF) || !c.damaged[rel] {
				t.Errorf("the receiver returns %v, and reports %v", err, c.damaged)
			}
		})
	}
}
