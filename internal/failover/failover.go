// Package failover defines the rules by which two control planes ("planes") and a witness decide which plane
// serves. It is pure: no clock, no I/O. Its subpackages apply the rules.
//
// The leading plane replicates its data to its partner in batches called rounds. A pairing is a numbered period of
// synchronous replication. A plane that loses its partner sends the witness a [Claim] to continue alone.
//
// A plane flushes each new [State] before it acts on it or sends it. Any state may reach the partner late,
// repeatedly or never. Timeouts only decide when a plane sends a claim, so safety does not depend on them.
package failover

// Role is a control plane's role in its pair.
type Role string

// The roles.
const (
	Primary Role = "primary" // serves, and waits for the standby before each reply
	Standby Role = "standby" // has every acknowledged write
	Alone   Role = "alone"   // serves without waiting for a standby
	Behind  Role = "behind"  // may lack acknowledged work, and cannot take over
	Left    Role = "left"    // was promoted by force, and serves outside the pair
	Fenced  Role = "fenced"  // was replaced by force, and keeps its data untouched
)

// State is a plane's failover state, which it stores on disk and sends to its partner.
type State struct {
	ID       string `json:"id"`      // identifies the plane's data directory
	N        uint64 `json:"pairing"` // the number of the plane's latest pairing
	Role     Role   `json:"role"`
	Partner  string `json:"partner,omitempty"`  // the partner's ID
	Witness  string `json:"witness,omitempty"`  // the witness's ID for pairing N; "" if there is none
	Takeover bool   `json:"takeover,omitempty"` // the plane must promote its data directory before it serves
	Forced   int64  `json:"forced,omitempty"`   // when an operator forced a promotion, in Unix milliseconds
	Followed bool   `json:"followed,omitempty"` // since pairing N, the plane has stored a round from a partner in role Alone
}

// Paired reports whether the plane is in a pairing. Only a paired plane may send a [Claim].
func (s State) Paired() bool { return s.Role == Primary || s.Role == Standby }

// Leads reports whether the plane serves, or waits for its standby in order to serve.
func (s State) Leads() bool { return s.Role == Primary || s.Role == Alone || s.Role == Left }

func (s State) in(r Role) State {
	s.Role, s.Takeover = r, s.Takeover && (r == Alone || r == Left)
	return s
}

func (s State) alone() State {
	s.Takeover = s.Role == Standby
	return s.in(Alone)
}

// Hear returns the state after learning that the other plane is, or was, in state p.
func (s State) Hear(p State) State {
	switch {
	case s.Role == Left || s.Role == Fenced:
	case p.Role == Left && p.ID == s.Partner, s.Role == Alone && p.Role == Alone && (p.N > s.N || p.N == s.N && p.Forced >= s.Forced):
		return s.in(Fenced) // only a forced promotion leads here, and either plane may have work that the other lacks
	case p.Role == Alone && p.N >= s.N && s.Role != Alone, p.Paired() && p.N > s.N:
		return s.in(Behind)
	case s.Paired() && p.Role == Behind && p.N == s.N && p.ID == s.Partner:
		return s.alone()
	}
	return s
}

// Follows reports whether the plane may store a round that the other plane sent in state p.
// The caller must already have applied p with [State.Hear].
func (s State) Follows(p State) bool {
	if s.Role == Standby {
		return p.Role == Primary && p.N == s.N && p.Partner == s.ID
	}
	return s.Role == Behind && p.Partner == s.ID && (p.Role == Alone && p.N >= s.N || p.Role == Primary && p.N > s.N)
}

// Stored returns the state after flushing a round that the other plane sent in state p.
func (s State) Stored(p State) State {
	if s.Role != Behind || !s.Follows(p) {
		return s
	}
	if s.Followed = p.Role == Alone; !s.Followed {
		s.N, s.Role, s.Partner, s.Witness = p.N, Standby, p.ID, p.Witness
	}
	return s
}

// Confirmed reports whether p, the other plane's state after it stored a round, confirms that round. It does if
// that plane is this primary's standby in the current pairing.
func (s State) Confirmed(p State) bool {
	return s.Role == Primary && p.Role == Standby && p.N == s.N && p.ID == s.Partner
}

// Pair starts the next pairing, with the given witness, or without one if that is "". The plane then waits for its partner.
func (s State) Pair(witness string) State {
	if s.Role == Alone && !s.Takeover {
		s.N, s.Role, s.Witness, s.Forced = s.N+1, Primary, witness, 0
	}
	return s
}

// StepOut returns the state after the plane gives up its right to serve. Once the partner learns of this, the partner
// continues alone without asking the witness.
func (s State) StepOut() State {
	if s.Paired() || s.Role == Alone {
		return s.in(Behind)
	}
	return s
}

// Replace lets a standby take over from an unhealthy primary, which may be unable to record that it gave up its role.
// Replace applies only to a pair without a witness. There it is safe, because no witness can allow the primary to
// continue alone at the same time.
func (s State) Replace() State {
	if s.Role == Standby && s.Witness == "" {
		return s.alone()
	}
	return s
}

// Force returns the state after an operator forces a promotion at time now, in Unix milliseconds. Normally the plane
// leaves the pair. If it is paired without a witness, the pair survives, because no witness can have allowed the
// partner to continue alone. If both planes are forced, the later promotion wins.
func (s State) Force(now int64) State {
	switch {
	case s.Role == Alone || s.Role == Left:
		return s
	case s.Paired() && s.Witness == "":
		s.Forced = now
		return s.alone()
	}
	s.Takeover = true
	return s.in(Left)
}

// Claim asks a witness for the right to end a pairing and continue alone.
type Claim struct {
	Witness string `json:"witness,omitempty"` // the witness's ID; "" means no claim
	N       uint64 `json:"pairing,omitempty"`
	Plane   string `json:"plane,omitempty"`
}

// Claim returns the plane's claim, which is empty unless it is paired with a witness.
func (s State) Claim() Claim {
	if !s.Paired() {
		return Claim{}
	}
	return Claim{s.Witness, s.N, s.ID}
}

// Grant is a witness's latest decision for a pair, which it stores on disk and sends to both planes.
type Grant struct {
	Witness string `json:"witness"` // the witness's ID, which changes if it loses its disk
	N       uint64 `json:"pairing"` // the highest pairing number granted
	Plane   string `json:"plane,omitempty"`
}

// Decide returns the witness's record after claim c. For each pairing, at most one plane is granted the right to
// continue alone.
func (g Grant) Decide(c Claim) Grant {
	if c.Witness == g.Witness && c.N > g.N {
		g.N, g.Plane = c.N, c.Plane
	}
	return g
}

// Granted returns the plane's state after it learns of the witness's decision g.
func (s State) Granted(g Grant) State {
	switch {
	case !s.Paired() || s.Witness == "" || g.Witness != s.Witness || g.N < s.N:
		return s
	case g.N == s.N && g.Plane == s.ID:
		return s.alone()
	case s.Role == Standby:
		return s.in(Behind)
	}
	return s // the standby won the grant, but may still give up its role before it learns that
}
