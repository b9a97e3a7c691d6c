package journal

import (
	"context"
	"crypto/sha256"
	"database/sql/driver"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// tailBatches and tailEvents limit the recent history that Open verifies, which is the part that a crash could have
// affected. Verify checks everything.
const (
	tailBatches = 64
	tailEvents  = 20_000
)

// recover loads the journal's current position and verifies its most recent batches. SQLite has already discarded any
// transaction that a crash interrupted.
func (w *writer) recover(ctx context.Context, clusterID string) error {
	seq, err1 := w.number(ctx, "SELECT max(seq) FROM event")
	entities, err2 := w.number(ctx, "SELECT max(no) FROM entity")
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	w.seq, w.entities = uint64(seq), entities
	chain, err := checkTail(ctx, w.conn, w.seq, clusterID)
	if err != nil {
		return err
	}
	w.chain = chain
	return quickCheck(ctx, w.conn)
}

// quickCheckBytes is the largest file on which Open runs SQLite's quick_check. A larger file would slow startup, so
// only Verify checks it.
const quickCheckBytes = 64 << 20

func quickCheck(ctx context.Context, c *conn) error {
	bytes, err := c.number(ctx, "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size")
	if err != nil || bytes > quickCheckBytes {
		return err
	}
	found, err := c.text(ctx, "PRAGMA quick_check(1)")
	if err == nil && found != "ok" {
		err = damagedAt(0, "%s", found)
	}
	return err
}

// sealRow is a row of the table batch_seal. It holds the seq of a batch's last event and the batch's seal, a hash of
// its events and of the previous seal.
type sealRow struct {
	last uint64
	sum  chain
}

func scanSeal(row []driver.Value) (s sealRow, err error) {
	b, _ := row[1].([]byte)
	if len(b) != sha256.Size {
		return sealRow{last: uint64(num(row[0]))}, damagedAt(uint64(num(row[0])), "its seal has %d bytes", len(b))
	}
	return sealRow{last: uint64(num(row[0])), sum: chain(b)}, nil
}

// sealsBetween returns up to 1,000 seals in the seq range (after, upto], oldest first. On error it also returns the
// seals that precede the damage.
func sealsBetween(ctx context.Context, c *conn, after, upto uint64) (seals []sealRow, err error) {
	err = c.each(ctx, "SELECT last_seq, sha256 FROM batch_seal WHERE last_seq > ? AND last_seq <= ? ORDER BY last_seq LIMIT 1000",
		[]driver.Value{int64(after), int64(min(upto, math.MaxInt64))}, func(row []driver.Value) error {
			s, err := scanSeal(row)
			if err == nil && s.last <= after {
				err = damagedAt(after, "the next seal is out of order")
			}
			if err == nil {
				seals, after = append(seals, s), s.last
			}
			return err
		})
	return seals, err
}

// beginning returns the start of the hash chain over the stored batches. That is the hash of the last batch that
// [Journal.Cut] removed or, if it has removed none, the cluster's initial value.
func beginning(ctx context.Context, c *conn, clusterID string) (sealRow, error) {
	if has, err := c.hasTable(ctx, "cut"); err != nil || !has { // an older format, opened without migrating it
		return sealRow{0, genesis(clusterID)}, err
	}
	row, err := c.one(ctx, "SELECT seq, sha256 FROM cut")
	if err != nil || row == nil {
		return sealRow{0, genesis(clusterID)}, err
	}
	return scanSeal(row)
}

// checkTail verifies checksums, sequence and seals of the newest batches, and
// returns the newest seal.
func checkTail(ctx context.Context, c *conn, seq uint64, clusterID string) (chain, error) {
	var seals []sealRow // newest first
	err := c.each(ctx, "SELECT last_seq, sha256 FROM batch_seal ORDER BY last_seq DESC LIMIT ?", []driver.Value{int64(tailBatches + 1)},
		func(row []driver.Value) error {
			s, err := scanSeal(row)
			seals = append(seals, s)
			return err
		})
	if err != nil {
		return chain{}, err
	}
	if len(seals) <= tailBatches { // these are all the seals, so add the start of the chain
		begin, err := beginning(ctx, c, clusterID)
		if err != nil {
			return chain{}, err
		}
		seals = append(seals, begin)
	}
	if seals[0].last != seq {
		return chain{}, damagedAt(seq, "the newest event is %d, the newest seal is of %d", seq, seals[0].last)
	}
	base := 1
	for base < len(seals)-1 && seq-seals[base].last < tailEvents {
		base++
	}
	if len(seals) == 1 {
		base = 0
	}
	k := &checker{next: seals[base].last + 1}
	k.start(seals[base].sum)
	for i := base - 1; i >= 0; i-- {
		if err := k.batch(ctx, c, seals[i]); err != nil {
			return chain{}, err
		}
	}
	return seals[0].sum, nil
}

// damageError reports corrupt journal rows and the position of the damage.
type damageError struct {
	seq uint64
	msg string
}

func (e *damageError) Error() string { return fmt.Sprintf("at seq %d: %s", e.seq, e.msg) }

func damagedAt(seq uint64, format string, args ...any) error {
	return &damageError{seq, fmt.Sprintf(format, args...)}
}

// isDamage reports whether an error is about damaged rows or pages.
func isDamage(err error) bool {
	_, rows := errors.AsType[*damageError](err)
	return rows || isCorrupt(err)
}

// checker verifies events in seq order: each event against its checksum, and each batch against its seal.
type checker struct {
	sealer
	next uint64 // the seq expected
	buf  []byte
}

// eventColumns and eventTables select the columns that decodeRow and checker.row read. CROSS JOIN forces SQLite to
// use the event table as the outer loop.
const (
	eventColumns = "v.seq, n.name, v.version, v.type, " + fullBody + ", v.crc"
	eventTables  = " FROM event v CROSS JOIN entity n ON n.no = v.entity "
)

// batch verifies the events of the batch that ends with seal s.
func (k *checker) batch(ctx context.Context, c *conn, s sealRow) error {
	if err := k.events(ctx, c, s.last); err != nil {
		return err
	}
	return k.seal(s)
}

// events verifies the next events, up to a seq.
func (k *checker) events(ctx context.Context, c *conn, last uint64) error {
	return c.each(ctx, "SELECT "+eventColumns+eventTables+"WHERE v.seq >= ? AND v.seq <= ? ORDER BY v.seq", []driver.Value{int64(k.next), int64(last)}, k.row)
}

// row verifies one event. Checking can continue after an error.
func (k *checker) row(row []driver.Value) error {
	seq := uint64(num(row[0]))
	if seq != k.next {
		missing := k.next
		k.next = seq + 1
		return damagedAt(missing, "events %d to %d are missing", missing, seq-1)
	}
	k.next++
	var err error
	if k.buf, err = appendUnpacked(appendHead(k.buf[:0], str(row[1]), uint64(num(row[2])), str(row[3])), row[4]); err != nil {
		return damagedAt(seq, "%v", err)
	}
	digest := sha256.Sum256(k.buf)
	k.add(seq, &digest)
	return checkRow(row, k.buf)
}

// checkRow compares the canonical form of an event with the checksum in its row.
func checkRow(row []driver.Value, canon []byte) error {
	if seq := uint64(num(row[0])); int64(sealCRC(crc32.Checksum(canon, castagnoli), seq)) != num(row[5]) {
		return damagedAt(seq, "event %d (%s of %s) does not match its checksum", seq, str(row[3]), str(row[1]))
	}
	return nil
}

// seal verifies that the events since the previous seal hash to s, and starts the next batch.
func (k *checker) seal(s sealRow) error {
	got := k.sum()
	k.start(s.sum)
	if k.next != s.last+1 {
		missing := k.next
		k.next = s.last + 1
		return damagedAt(missing, "events %d to %d are missing", missing, s.last)
	}
	if got != s.sum {
		return damagedAt(s.last, "the batch that ends at %d does not match its seal", s.last)
	}
	return nil
}
