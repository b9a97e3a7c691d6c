package plain

// Moves is a lifecycle table as it is looked up: where each event leads from each state.
type Moves[S ~string] map[move[S]][]S

type move[S ~string] struct {
	from  S
	event string
}

// Add records that event leads from one state to another.
func (m Moves[S]) Add(from S, event string, to S) {
	k := move[S]{from, event}
	m[k] = append(m[k], to)
}

// Next returns where event leads in state from. Of several states want chooses, and
// is ignored otherwise. It reports false for a pair that is not in the table.
func (m Moves[S]) Next(from S, event string, want S) (S, bool) {
	next := m[move[S]{from, event}]
	switch len(next) {
	case 0:
		return "", false
	case 1:
		return next[0], true
	}
	for _, s := range next {
		if s == want {
			return s, true
		}
	}
	return "", false
}
