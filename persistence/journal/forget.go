package journal

import (
	"context"
	"database/sql/driver"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/outboxkey"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// ForgetOperations removes the idempotency records of operations performed before the given time. A later retry of
// such a call is treated as a new call. The key of a message to a named actor also stays while the message waits. The
// key of an outbox entry stays exactly as long as the entry, whatever its age.
func (j *Journal) ForgetOperations(ctx context.Context, before time.Time) (n int, _ error) {
	const sql = `SELECT principal, id, digest, entity FROM operation WHERE (principal, id) > (?, ?) AND (+principal = ? OR at_ms < ?)
		ORDER BY principal, id LIMIT ?`
	for last := (core.OperationRecord{}); ; {
		var page []core.OperationRecord
		began, args := time.Now(), []driver.Value{last.Principal, last.ID, outboxkey.Principal, before.UnixMilli(), int64(stepEvents)}
		err := j.with(ctx, func(c *conn) error {
			return c.each(ctx, sql, args, func(row []driver.Value) error {
				last = core.OperationRecord{Principal: str(row[0]), ID: str(row[1]), Digest: str(row[2]), Entity: str(row[3])}
				page = append(page, last)
				return nil
			})
		})
		if err != nil || len(page) == 0 {
			return n, err
		}
		if page, err = j.spentRecords(ctx, page); err == nil && len(page) > 0 {
			err = j.chore(ctx, func(w *writer) error { return w.deleteOperations(page...) })
		}
		if err != nil {
			return n, err
		}
		n += len(page)
		if err := retry.Sleep(ctx, time.Since(began)); err != nil {
			return n, err
		}
	}
}

func (w *writer) deleteOperations(records ...core.OperationRecord) error {
	for i := range records {
		if err := w.exec("DELETE FROM operation WHERE principal=? AND id=?", records[i].Principal, records[i].ID); err != nil {
			return err
		}
	}
	return nil
}

// spentRecords returns the records that no job needs. The jobs must be read after the records, so each call reads them again.
func (j *Journal) spentRecords(ctx context.Context, records []core.OperationRecord) (spent []core.OperationRecord, _ error) {
	users := map[entropy.JobID]*entropy.Job{"": nil}
	for i := range records {
		id, needs, err := userOfRecord(&records[i])
		if _, known := users[id]; err == nil && !known {
			users[id], err = j.Job(ctx, id)
		}
		if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound {
			return nil, err
		}
		if users[id] == nil || !needs(users[id]) {
			spent = append(spent, records[i])
		}
	}
	return spent, nil
}

// userOfRecord returns the job that may still need a record, or "", and a function that reports whether it does.
func userOfRecord(record *core.OperationRecord) (entropy.JobID, func(*entropy.Job) bool, error) {
	switch record.Principal {
	case outboxkey.Principal:
		sender, entry, err := outboxkey.Parse(record.ID)
		return sender, func(j *entropy.Job) bool {
			return slices.ContainsFunc(j.ActorRecord().TurnRecord().Outbox, func(e turnlog.Effect) bool { return e.ID == entry })
		}, err
	case outboxkey.CallerPrincipal:
		_, r, err := outboxkey.ParseReceipt(record)
		return r.Job, func(j *entropy.Job) bool { return j.CreatedAt.UnixMilli() == r.Created && j.Mail().Done < r.Number }, err
	}
	return "", nil, nil
}
