package journal

import (
	"cmp"
	"database/sql/driver"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	// maxSearchText is the longest search text that a job's row holds, in bytes. A search derives a longer one from the
	// spec, so that the members of an array do not each store a copy of a long command.
	maxSearchText = 1024
	// maxTitle is how many bytes of a name count for sorting.
	maxTitle = 128
)

// searchText returns the parts of a spec that [entropy.JobFilter.Search] covers, in lower case. It never includes
// environment variables, secrets or the payload.
func searchText(s *entropy.JobSpec) string {
	parts := append(make([]string, 0, 16), s.Name, s.Handler, s.Image, cmp.Or(s.Queue, jobs.DefaultQueue), cmp.Or(s.Tenant, jobs.DefaultTenant))
	parts = append(parts, s.Command...)
	for _, d := range s.After {
		parts = append(parts, string(d.Job))
	}
	for k, v := range s.Labels {
		parts = append(parts, k+"="+v)
	}
	slices.Sort(parts[len(parts)-len(s.Labels):])
	return strings.ToLower(strings.Join(slices.Compact(parts), " "))
}

// sameText reports whether two specs agree in all that searchText and titleOf read.
func sameText(a, b *entropy.JobSpec) bool {
	return a.Name == b.Name && a.Handler == b.Handler && a.Image == b.Image && a.Queue == b.Queue && a.Tenant == b.Tenant &&
		slices.Equal(a.Command, b.Command) && slices.Equal(a.After, b.After) && maps.Equal(a.Labels, b.Labels)
}

// searchColumn returns the value of job.search.
func searchColumn(s *entropy.JobSpec) driver.Value {
	if text := searchText(s); len(text) <= maxSearchText {
		return text
	}
	return nil
}

// searchTextOfJSON implements the SQL function search_text. It needs the job's record, which has any edits.
func searchTextOfJSON(spec, record string) (string, error) {
	j, err := jobs.DecodeJob([]byte(record), emptyEnv([]byte(spec)))
	if err != nil {
		return "", err
	}
	return searchText(&j.Spec), nil
}

// titleOf returns the key for sorting by name: a job's name, or else its handler or program.
func titleOf(s *entropy.JobSpec) string {
	title := cmp.Or(s.Name, s.Handler)
	if title == "" && len(s.Command) > 0 {
		title = s.Command[0]
	}
	return strings.ToLower(title[:min(len(title), maxTitle)])
}

var likeEscaper = strings.NewReplacer(`\`, `\\`, "%", `\%`, "_", `\_`)

// addWords restricts a query to the jobs that match all search terms. An array's number matches its members and their retries.
func (q *query) addWords(search string) {
	for word := range strings.FieldsSeq(strings.ToLower(search)) {
		if strings.Contains(word, "\x00") { // it would end the pattern
			q.and("false")
		}
		cond := `ifnull(j.search, (SELECT search_text(` + fullSpec + `, ifnull(r.record, '{}')) FROM job_spec s LEFT JOIN job_record r USING (ordinal)
				WHERE s.ordinal = j.ordinal)) LIKE +? ESCAPE '\' OR j.id LIKE +? ESCAPE '\'
			OR j.finished_ms IS NULL AND EXISTS (SELECT 1 FROM lease w WHERE w.ordinal = j.ordinal AND instr(lower(w.worker_id), ?))`
		pattern := "%" + likeEscaper.Replace(word) + "%"
		args := []driver.Value{pattern, pattern, word}
		digits := strings.TrimPrefix(word, "#")
		if number, err := strconv.ParseInt(digits, 10, 64); err == nil && digits[0] > '0' {
			cond += ` OR j.ordinal = (SELECT entity FROM job_number WHERE number = ?) OR j.member AND j.ordinal IN (SELECT m.ordinal FROM job_number n
				JOIN array_row y ON y.ordinal = n.entity JOIN job_link m ON m.kind = 'array' AND m.target = y.id WHERE n.number = ?)
				OR j.ordinal IN (SELECT r.ordinal FROM job_number n JOIN array_row y ON y.ordinal = n.entity
				JOIN job_label r ON r.key = '` + jobs.LabelRetryOf + `' AND r.value = y.id AND r.ordinal > y.ordinal WHERE n.number = ?)`
			args = append(args, number, number, number)
		}
		q.and("("+cond+")", args...)
	}
}
