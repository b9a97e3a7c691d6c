package tree

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// A project's modification times are stored in a separate blob, so that a tree's hash depends on its content alone. The
// blob starts with timesHeader. One line follows for each file and directory, in the order of the manifest, with its
// time in nanoseconds since 1970.
const timesHeader = "entropy-times 1\n"

// EncodeTimes returns the blob with the modification times of the files and directories.
func (m *Manifest) EncodeTimes() []byte {
	b := []byte(timesHeader)
	for i := range m.Entries {
		if e := &m.Entries[i]; e.Kind != Link {
			b = append(strconv.AppendInt(b, e.Modified, 10), '\n')
		}
	}
	return b
}

// CutTimes splits a manifest from the blob of times that may follow it.
func CutTimes(text []byte) (manifest, times []byte) {
	if at := bytes.Index(text, []byte("\n"+timesHeader)); at >= 0 {
		return text[:at+1], text[at+1:]
	}
	return text, nil
}

// SetTimes sets the modification times from an untrusted blob. Times in the future are moved to just before `now`,
// keeping their order. Anything that a job writes is then newer than its project, even if the submitter's clock was
// ahead.
func (m *Manifest) SetTimes(blob []byte, now time.Time) error {
	var lines [][]byte
	for line := range bytes.FieldsSeq(bytes.TrimPrefix(blob, []byte(timesHeader))) {
		if lines = append(lines, line); len(lines) > jobs.MaxTreeEntries {
			return entropy.Errorf(entropy.CodeInvalid, "invalid tree: it has more than %d modification times", jobs.MaxTreeEntries)
		}
	}
	var timed []*Entry
	for i := range m.Entries {
		if e := &m.Entries[i]; e.Kind != Link {
			timed = append(timed, e)
		}
	}
	if len(timed) != len(lines) {
		return entropy.Errorf(entropy.CodeInvalid, "invalid tree: it has %d files and directories, but %d modification times", len(timed), len(lines))
	}
	times := make([]int64, len(lines))
	for i, line := range lines {
		t, err := strconv.ParseInt(string(line), 10, 64)
		if err != nil {
			return entropy.Errorf(entropy.CodeInvalid, "invalid tree: %.40q is not a modification time", line)
		}
		times[i] = t
	}
	moved, limit := make(map[int64]int64), now.UnixNano()
	for _, t := range slices.Backward(slices.Compact(slices.Sorted(slices.Values(times)))) {
		if t < limit {
			break
		}
		limit -= int64(time.Microsecond)
		moved[t] = limit
	}
	for i, e := range timed {
		e.Modified = max(cmp.Or(moved[times[i]], times[i]), 1)
	}
	return nil
}
