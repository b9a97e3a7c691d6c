package failover

// History identifies the newest data in a plane's databases.
type History struct {
	Epoch  uint64 `json:"epoch,omitempty"` // the journal's epoch; 0 if unknown
	Seq    uint64 `json:"seq,omitempty"`
	Rows   uint64 `json:"rows,omitempty"`   // the highest row number that the ledger has assigned
	Event  uint64 `json:"event,omitempty"`  // the row of the newest event whose body is in the ledger
	At     int64  `json:"at,omitempty"`     // when the ledger received that event, in Unix microseconds
	Output string `json:"output,omitempty"` // the newest assignment ID in the database of short logs
	Repair string `json:"repair,omitempty"` // identifies the latest repair that lost events, possibly old ones
}

// Mark is a replication position within a pairing. The witness records the highest mark that both planes reached,
// so a plane with a lower one must have been rolled back.
type Mark struct {
	N    uint64 `json:"pairing"`
	Seq  uint64 `json:"seq"`
	Rows uint64 `json:"rows"`
}

// In returns the [Mark] for history h in pairing number n.
func (h History) In(n uint64) Mark { return Mark{n, h.Seq, h.Rows} }

// Lacks reports whether m is behind o in its pairing, journal or ledger.
func (m Mark) Lacks(o Mark) bool {
	return m.N < o.N || m.N == o.N && (m.Seq < o.Seq || m.Rows < o.Rows)
}

// Compare checks the plane's history h against acked, the position that the witness knows both planes to have reached,
// and returns the new state. A paired plane that lacks acknowledged data gives up its right to serve.
func (s State) Compare(h History, acked Mark) State {
	if s.Paired() && h.Epoch != 0 && h.In(s.N).Lacks(acked) {
		return s.StepOut()
	}
	return s
}

// MayDiscard reports whether the partner, in state p, may discard data that this leader lacks. The partner may discard
// only the final, unacknowledged writes of their last pairing, and only if this plane was up to date when it left that
// pairing. The parameter current says whether it was, meaning that it had not restarted since the planes last
// replicated.
func (s State) MayDiscard(p State, current bool) bool {
	return s.Role == Alone && current && p.N == s.N && !p.Followed
}
