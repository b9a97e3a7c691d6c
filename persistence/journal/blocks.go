package journal

import (
	"fmt"
	"strings"

	"github.com/entropy-fabric/entropy/api/core"
)

// The table job_block indexes jobs by blocks of consecutive ordinals: a row says that a block may hold a job with some
// value. Jobs that are submitted together share their values, so most add no row, whereas ordinary indexes would cost
// each job one insert per field. Queries check the jobs themselves, so an outdated row is harmless.

const (
	blockSize  = 64
	inBlock    = "j.ordinal BETWEEN b.block * 64 AND b.block * 64 + 63"
	hourMillis = 3_600_000

	maxKnownBlocks = 4096 // limits the writer's cache of job_block
)

// field identifies an indexed value. The numbers are stored.
type field int64

const (
	byNothing field = iota // only separates array members from other jobs
	byTenant
	byUser
	byOwner
	byTitle
	byCreated
	byFinished
	byDuration
	byUngrouped // marks the blocks that have a job outside of any group
)

const personPrefix = string(core.RolePerson) + ":"

// fieldSQL has each field's value for the job j. NULL is not indexed.
var fieldSQL = [...]string{
	byNothing:   "''",
	byTenant:    "j.tenant",
	byUser:      "substr(j.principal, instr(j.principal, ':') + 1)",
	byOwner:     "iif(j.principal GLOB '" + personPrefix + "*', substr(j.principal, instr(j.principal, ':') + 1), j.principal)",
	byTitle:     "j.title",
	byCreated:   "j.created_ms / 3600000",
	byFinished:  "j.finished_ms / 3600000",
	byDuration:  "iif(j.finished_ms IS NULL, NULL, j.duration_ms)",
	byUngrouped: "iif(j.grp IS NULL, '', NULL)",
}

func withoutRole(principal string) string { return principal[strings.IndexByte(principal, ':')+1:] }

// blockRow is a row of job_block. Its value is number for the fields from byCreated to byDuration, and otherwise text.
type blockRow struct {
	field         field
	member        bool
	text          string
	number, block int64
}

// specKeys determines the index rows of a job that is new or was edited.
type specKeys struct {
	tenant, principal, title string
	member, grouped          bool
	createdHour, block       int64
}

// indexSpec queues those rows.
func (w *writer) indexSpec(k specKeys) {
	for f, text := range [...]string{byNothing: "", byTenant: k.tenant, byUser: withoutRole(k.principal),
		byOwner: strings.TrimPrefix(k.principal, personPrefix), byTitle: k.title} {
		w.addBlock(blockRow{field(f), k.member, text, 0, k.block})
	}
	w.addBlock(blockRow{byCreated, k.member, "", k.createdHour, k.block})
	if !k.grouped {
		w.addBlock(blockRow{byUngrouped, k.member, "", 0, k.block})
	}
}

func (w *writer) addBlock(r blockRow) {
	if w.knownBlocks[r] {
		return
	}
	if len(w.knownBlocks) == maxKnownBlocks {
		clear(w.knownBlocks)
	}
	if w.knownBlocks[r] = true; r.field >= byCreated && r.field <= byDuration {
		w.blocks.add(int64(r.field), r.member, r.number, r.block)
	} else {
		w.blocks.add(int64(r.field), r.member, r.text, r.block)
	}
}

// reindex derives job.member and the index rows from the other columns, for the jobs j that meet a SQL condition.
func (w *writer) reindex(which string) error {
	err := w.run("UPDATE job AS j SET member = NOT member WHERE " + which + " AND member <> " + isMember)
	for f := 0; f < len(fieldSQL) && err == nil; f++ {
		err = w.run(fmt.Sprintf("INSERT OR IGNORE INTO job_block SELECT %d, j.member, %s, j.ordinal / %d FROM job j WHERE %s", f, fieldSQL[f], blockSize, which))
	}
	return err
}

// dropEmptyBlocks deletes the index rows of the blocks whose jobs were all pruned.
func (w *writer) dropEmptyBlocks() error {
	clear(w.knownBlocks)
	return w.run(fmt.Sprintf(`DELETE FROM job_block WHERE block IN
		(SELECT block FROM job_block b WHERE field = %d AND NOT EXISTS (SELECT 1 FROM job j WHERE %s))`, byNothing, inBlock))
}

// missingBlocks looks for jobs that listings would miss.
func (v *verifier) missingBlocks() error {
	if !v.backfilled {
		return nil
	}
	for f, value := range fieldSQL {
		if field(f) == byUngrouped && v.format < groupsFormat {
			continue
		}
		n, err := v.c.number(v.ctx, fmt.Sprintf(`SELECT count(*) FROM job j WHERE %[1]s IS NOT NULL AND NOT EXISTS (SELECT 1 FROM job_block b
			WHERE b.field = %d AND b.member IN (j.member, instr(j.id, '.') > 0) AND b.value = +%[1]s AND b.block = j.ordinal / %[3]d)`, value, f, blockSize))
		if err != nil {
			return err
		}
		if n > 0 {
			v.problem(0, "", "%d jobs are missing from field %d of the table job_block", n, f)
		}
	}
	return nil
}
