// Package failover holds the rules by which two control planes and a witness decide which
// plane serves. It is pure: no clock, no I/O. The packages below it apply the rules.
//
// A plane flushes each new [State] before it acts on it or sends it. Any state may reach the
// partner late, repeatedly or never. Timeouts only decide when a plane claims, so none of them
// matters for safety.
package failover

// Role is what a plane does in its pair.
type Role string

// The roles.
const (
	Primary Role = "primary" // serves, and waits for the standby before each answer
	Standby Role = "standby" // has everything that was acknowledged
	Alone   Role = "alone"   // serves, and waits for nobody
	Behind  Role = "behind"  // may lack acknowledged work, and cannot take over
	Left    Role = "left"    // was promoted by force, and serves outside the pair
	Fenced  Role = "fenced"  // was replaced by force, and keeps its data untouched
)

// State is what a plane has on disk, and tells its partner.
type State struct {
	ID       string `json:"id"`      // of the data directory
	N        uint64 `json:"pairing"` // the last pairing that it took part in
	Role     Role   `json:"role"`
	Partner  string `json:"partner,omitempty"`  // the partner's ID
	Witness  string `json:"witness,omitempty"`  // the witness's ID for pairing N; "" if there is none
	Takeover bool   `json:"takeover,omitempty"` // it must raise the generation before it serves
	Forced   int64  `json:"forced,omitempty"`   // when an operator made it go on alone, in Unix milliseconds
	Followed bool   `json:"followed,omitempty"` // since pairing N it has stored a round of a partner that was alone
}

// Paired reports whether the plane is in a pairing, and so may claim it.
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
		return s.in(Fenced) // only a forced promotion leads here, and either history may matter
	case p.Role == Alone && p.N >= s.N && s.Role != Alone, p.Paired() && p.N > s.N:
		return s.in(Behind)
	case s.Paired() && p.Role == Behind && p.N == s.N && p.ID == s.Partner:
		return s.alone()
	}
	return s
}

// Follows reports whether the plane may store a round that the other plane sent in state p.
// The plane must have heard p.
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

// Confirmed reports whether a round counts that the other plane stored, ending in state p.
func (s State) Confirmed(p State) bool {
	return s.Role == Primary && p.Role == Standby && p.N == s.N && p.ID == s.Partner
}

// Pair starts the next pairing, with a witness or none. The plane then waits for its partner.
func (s State) Pair(witness string) State {
	if s.Role == Alone && !s.Takeover {
		s.N, s.Role, s.Witness, s.Forced = s.N+1, Primary, witness, 0
	}
	return s
}

// StepOut gives up the plane's right to serve. Once the partner hears of it, the partner goes
// on alone without asking the witness.
func (s State) StepOut() State {
	if s.Paired() || s.Role == Alone {
		return s.in(Behind)
	}
	return s
}

// Replace lets a standby take over from an unhealthy primary, which may be unable to record that
// it steps out. That is safe without a witness, because the primary then cannot go on alone.
func (s State) Replace() State {
	if s.Role == Standby && s.Witness == "" {
		return s.alone()
	}
	return s
}

// Force returns the state after a forced promotion. Without a witness, the partner of a paired
// plane cannot have gone on alone by itself, so the pair lasts. If both are forced, the later
// promotion wins.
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

// Claim asks a witness for the right to go on alone after a pairing.
type Claim struct {
	Witness string `json:"witness,omitempty"` // "" claims nothing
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

// Grant is what a witness has on disk for a pair, and tells both planes.
type Grant struct {
	Witness string `json:"witness"` // its own ID, which changes if it loses its disk
	N       uint64 `json:"pairing"` // the highest granted
	Plane   string `json:"plane,omitempty"`
}

// Decide returns the witness's record after a claim. Each pairing is granted at most once.
func (g Grant) Decide(c Claim) Grant {
	if c.Witness == g.Witness && c.N > g.N {
		g.N, g.Plane = c.N, c.Plane
	}
	return g
}

// Granted returns the state after learning a witness's record.
func (s State) Granted(g Grant) State {
	switch {
	case !s.Paired() || s.Witness == "" || g.Witness != s.Witness || g.N < s.N:
		return s
	case g.N == s.N && g.Plane == s.ID:
		return s.alone()
	case s.Role == Standby:
		return s.in(Behind)
	}
	return s // the standby may yet step out without having heard of its grant
}
