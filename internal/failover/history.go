package failover

// History identifies the newest data in a plane's databases.
type History struct {
	Epoch  uint64 `json:"epoch,omitempty"` // of the journal; 0: unknown
	Seq    uint64 `json:"seq,omitempty"`
	Rows   uint64 `json:"rows,omitempty"`   // that the ledger has numbered
	Event  uint64 `json:"event,omitempty"`  // the row of the newest event whose body is in the ledger
	At     int64  `json:"at,omitempty"`     // when the ledger received that event, in Unix microseconds
	Output string `json:"output,omitempty"` // the newest assignment in the database of small output
	Repair string `json:"repair,omitempty"` // names the newest repair that lost events, which may be old ones
}

// Mark says how far a pairing has come. The witness records the highest that both planes had,
// so a plane with a lower one was rolled back.
type Mark struct {
	N    uint64 `json:"pairing"`
	Seq  uint64 `json:"seq"`
	Rows uint64 `json:"rows"`
}

// In returns the mark of a history in pairing n.
func (h History) In(n uint64) Mark { return Mark{n, h.Seq, h.Rows} }

// Lacks reports whether o has something that m does not.
func (m Mark) Lacks(o Mark) bool {
	return m.N < o.N || m.N == o.N && (m.Seq < o.Seq || m.Rows < o.Rows)
}

// Compare returns the state of a plane that has h, after it learns the witness's mark.
func (s State) Compare(h History, acked Mark) State {
	if s.Paired() && h.Epoch != 0 && h.In(s.N).Lacks(acked) {
		return s.StepOut()
	}
	return s
}

// MayDiscard reports whether the partner, in state p, may discard what this leader lacks. That is
// so only for the unacknowledged end of their last pairing, and only if this plane was current
// when it left that pairing: it had not restarted since the planes last replicated.
func (s State) MayDiscard(p State, current bool) bool {
	return s.Role == Alone && current && p.N == s.N && !p.Followed
}
