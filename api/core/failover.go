package core

import "time"

// FailoverStatus reports whether another host could take over from the control plane.
type FailoverStatus struct {
	Synchronous bool   `json:"synchronous"`       // the primary and standby are a synchronous pair: writes wait for both
	Standby     string `json:"standby"`           // the address of the other control plane
	Witness     string `json:"witness,omitempty"` // the worker that makes failover automatic
	// Ready means that a failover would succeed now: automatically if there is a witness, otherwise with
	// "entropy promote".
	Ready   bool       `json:"ready"`
	Problem string     `json:"problem,omitempty"` // why it is not ready, naming the host
	Reason  string     `json:"reason,omitempty"`  // the part that Problem is about: primary, standby, witness, settings or workers
	Warning string     `json:"warning,omitempty"` // a weakness that does not prevent a failover
	SeenAt  *time.Time `json:"seen_at,omitempty"` // when the standby last completed a replication round
}

// StandbyJoin is the body of POST /v1/standby/join: a new standby asks to join a synchronous pair.
type StandbyJoin struct {
	ID string `json:"id"` // random ID of the standby's data directory
}

// StandbyInvitation is the response to a [StandbyJoin].
type StandbyInvitation struct {
	ID     string `json:"id"`     // ID of the control plane's data directory
	Secret []byte `json:"secret"` // shared secret with which the two control planes authenticate each other
}

// WitnessOrder tells a worker to be the witness of a pair of control planes: the third party that lets them fail over
// automatically.
type WitnessOrder struct {
	Planes   []string `json:"planes"`    // addresses of the control planes, as HOST:PORT
	PlaneKey []byte   `json:"plane_key"` // their Ed25519 public key
	Key      []byte   `json:"key"`       // the seed of the witness's own key
}

// StandbyReport is the body of POST /v1/standby/report, the heartbeat of an asynchronous standby.
type StandbyReport struct {
	Host string `json:"host"` // for display
}
