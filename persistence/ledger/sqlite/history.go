package sqlite

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
)

// History returns the bounded sample of past events from which the analyzer learns normal behavior, up to the latest
// row. It also updates the stored copy of that sample, if the disk has room.
func (l *Ledger) History(ctx context.Context) ([]recall.Entry, error) {
	l.summing.Lock()
	defer l.summing.Unlock()
	all, through, changed, err := l.summary(ctx, time.Time{})
	if err == nil && changed {
		_ = l.keepHistory(ctx, all, through) // on failure, the next call recomputes the history from the rows
	}
	return all, err
}

// Summarize updates the stored history if it is behind by the given number of rows or more. Call it before the
// journal removes events that the ledger refers to.
func (l *Ledger) Summarize(ctx context.Context, least uint64) error {
	return l.summarize(ctx, least, time.Time{})
}

// summarize implements Summarize. It also drops the entries received before the given time, except for entropy.muted
// events, with which operators silence the analyzer's findings.
func (l *Ledger) summarize(ctx context.Context, least uint64, before time.Time) error {
	l.summing.Lock()
	defer l.summing.Unlock()
	var waiting int64
	if err := l.r.QueryRowContext(ctx, "SELECT "+nextRow+" - 1 - coalesce((SELECT through FROM history), 0)").Scan(&waiting); err != nil ||
		waiting < int64(least) {
		return l.classify(err)
	}
	all, through, changed, err := l.summary(ctx, before)
	if err != nil || !changed {
		return err
	}
	return l.keepHistory(ctx, all, through)
}

// summary returns the stored history updated with any newer ledger rows, and reports whether it differs from the stored one.
func (l *Ledger) summary(ctx context.Context, before time.Time) (all []recall.Entry, through uint64, changed bool, err error) {
	all, through, err = readHistory(ctx, l.r)
	damaged := errors.Is(err, errBlob)
	if damaged {
		l.log.Warn("the analyzer's stored history is damaged; rebuilding it from the ledger's events, without the runs and mutes that have expired there",
			"file", l.path)
	} else if err != nil {
		return nil, 0, false, l.classify(err)
	}
	stored := len(all)
	last, err := l.Last(ctx)
	if err != nil {
		return nil, 0, false, err
	}
	if changed = last > through; changed {
		if all, through, err = l.extend(ctx, all, through, last); err != nil {
			return nil, 0, false, err
		}
	}
	all = slices.DeleteFunc(all, func(e recall.Entry) bool {
		return e.ReceivedAt.Before(before) && e.Series != recall.Series{Kind: recall.Analyzer, Name: analysis.EntropyMuted}
	})
	return all, through, changed || damaged || len(all) != stored, nil
}

// extend updates a history with the rows in (through, last], and possibly later ones. It returns the last row that it has read.
func (l *Ledger) extend(ctx context.Context, all []recall.Entry, through, last uint64) ([]recall.Entry, uint64, error) {
	s := recall.New(l.limits, all)
	for through < last {
		page, err := l.Events(ctx, entropy.LedgerFilter{After: through, Limit: entropy.MaxIngest, Decoded: true})
		if err != nil {
			return nil, 0, err
		}
		for i := range page.Entries {
			s.Add(&page.Entries[i])
		}
		if through = page.Next; len(page.Entries) == 0 {
			through = last
		}
	}
	return s.Entries(), through, nil
}

func (l *Ledger) keepHistory(ctx context.Context, all []recall.Entry, through uint64) error {
	blob, err := encodeHistory(all)
	if err != nil {
		return err
	}
	return l.transact(ctx, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "INSERT OR REPLACE INTO history (id, through, entries) VALUES (1, ?, ?)", int64(through), blob)
		return err
	})
}

// encodeHistory encodes the entries as an S2 stream, which includes checksums. Each entry is its row and receipt
// time as varints, followed by seven length-prefixed strings.
func encodeHistory(all []recall.Entry) ([]byte, error) {
	blob := bytes.NewBuffer([]byte{})
	w := s2.NewWriter(blob, s2.WriterConcurrency(1))
	var b []byte
	for i := range all {
		e := &all[i]
		b = binary.AppendUvarint(binary.AppendUvarint(b[:0], e.Row), uint64(e.ReceivedAt.UnixMicro()))
		for _, s := range [...]string{e.Origin, e.ID, e.Series.Kind, e.Series.Name, e.Series.Step, e.Case} {
			b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
		}
		if _, err := w.Write(append(binary.AppendUvarint(b, uint64(len(e.Event))), e.Event...)); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return blob.Bytes(), err
}

// readHistory returns the stored history and the last row that it covers.
func readHistory(ctx context.Context, db querier) (all []recall.Entry, through uint64, err error) {
	var blob []byte
	if err = db.QueryRowContext(ctx, "SELECT through, entries FROM history").Scan(&through, &blob); errors.Is(err, sql.ErrNoRows) {
		return nil, 0, nil
	} else if err != nil {
		return nil, 0, err
	}
	b, err := io.ReadAll(s2.NewReader(bytes.NewReader(blob)))
	whole := err == nil
	number := func() uint64 {
		v, n := binary.Uvarint(b)
		b, whole = b[max(0, n):], whole && n > 0
		return v
	}
	text := func() (s []byte) {
		n := number()
		if whole = whole && n <= uint64(len(b)); whole {
			s, b = b[:n:n], b[n:]
		}
		return s
	}
	for whole && len(b) > 0 {
		var e recall.Entry
		e.Row, e.ReceivedAt = number(), time.UnixMicro(int64(number())).UTC()
		for _, s := range [...]*string{&e.Origin, &e.ID, &e.Series.Kind, &e.Series.Name, &e.Series.Step, &e.Case} {
			*s = string(text())
		}
		e.Event = text()
		all = append(all, e)
	}
	if !whole {
		return nil, 0, errBlob
	}
	return all, through, nil
}

// LimitHistory replaces [recall.Default] as the history's limits. Call it before the first use.
func (l *Ledger) LimitHistory(limits recall.Limits) { l.limits = limits }

// LogTo sets the logger for warnings about repaired damage. Call it before the first use.
func (l *Ledger) LogTo(log *slog.Logger) { l.log = log }
