package analysiscmd

import (
	"bytes"
	"cmp"

	"github.com/entropy-fabric/entropy"
)

// backwardRows describes the rows of a file that end before they start.
type backwardRows struct{ count, firstLine int }

func (f *eventFile) noteBackward(e *entropy.Event, line int) {
	if f.look.columns.from != "" && bytes.Contains(e.Attrs, []byte(`"duration_ms":-`)) { // Event.Latency would return 0
		f.backward = backwardRows{f.backward.count + 1, cmp.Or(f.backward.firstLine, line)}
	}
}

func (f *eventFile) warnBackward() {
	if b := f.backward; b.count > 0 {
		f.a.Notef("%s: rows that end before they start: %d, such as line %d; their durations count as 0; check the columns %s and %s",
			f.name, b.count, b.firstLine, f.look.columns.from, f.look.columns.to)
	}
}
