package journal

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// foldKey is a SQL expression that is equal for array members that can be folded into one row of a listing, and
// NULL for other jobs; see [entropy.JobFilter].
const foldKey = `CASE WHEN j.state IN ('scheduled', 'pending', 'canceled') AND ` + isMember + `
		AND NOT instr(ifnull(r.record, ''), '"started_at"')
		AND NOT EXISTS (SELECT 1 FROM event v WHERE v.entity = j.ordinal AND v.version > 1 AND v.type = '` + jobs.JobStarted + `')
	THEN format('%s %s %d %d %d', ` + arrayOf + `, j.state, j.held, j.blocked, j.priority) END`

// fold collapses array members that have the same foldKey into one row of a listing. Of each group it keeps the last
// row, which has the lowest array index. It also returns the array indexes of the dropped rows, keyed by the kept job's
// ID.
func fold(rows []stored) (kept []stored, folded map[entropy.JobID][]int) {
	first := map[string]entropy.JobID{}
	for _, s := range slices.Backward(rows) {
		into := first[s.foldKey]
		index, err := strconv.Atoi(s.id[strings.LastIndexByte(s.id, '.')+1:])
		if s.foldKey == "" || into == "" || err != nil {
			first[s.foldKey], kept = entropy.JobID(s.id), append(kept, s)
			continue
		}
		if folded == nil {
			folded = map[entropy.JobID][]int{}
		}
		folded[into] = append(folded[into], index)
	}
	slices.Reverse(kept)
	return kept, folded
}

// emptyEnv removes the environment variables, in place, from the JSON of a spec or of attrs that begin with one.
// That is far cheaper than decoding them. It skips a spec with a payload, which could have its own "env" key.
func emptyEnv(text []byte) []byte {
	const key = `"env":{`
	before, rest, found := bytes.Cut(text, []byte(key))
	if !found || bytes.Contains(before, []byte(`"payload":`)) {
		return text
	}
	for len(rest) > 0 && rest[0] != '}' {
		if rest[0] != '"' {
			rest = rest[1:]
			continue
		}
		rest = rest[1:]
		for escaped := true; escaped; {
			var part []byte
			part, rest, _ = bytes.Cut(rest, []byte(`"`))
			escaped = (len(part)-len(bytes.TrimRight(part, `\`)))%2 == 1
		}
	}
	return append(text[:len(before)+len(key)], rest...)
}
