package core

import (
	"context"
	"time"
)

// Role is what a credential allows.
type Role string

// The roles.
const (
	RoleAdmin  Role = "admin"
	RoleWorker Role = "worker"
	RoleJoin   Role = "join"   // may register a worker, nothing else
	RolePerson Role = "person" // somebody with a name; what they may do is their level
	RoleJob    Role = "job"    // one attempt of an actor; it reaches only its own tree

	// On the bus only.
	RoleExecutor Role = "executor" // carries out the actions of its commands
	RoleProducer Role = "producer" // asks for actions
	RoleSource   Role = "source"   // reports events from outside
	RoleViewer   Role = "viewer"   // hears the facts
)

// The levels of a person, beside [RoleAdmin], who may do everything, and [RoleViewer],
// who sees everything and changes nothing.
const (
	RoleOperator Role = "operator" // runs the lab: everything but who may enter, and with which keys
	RoleUser     Role = "user"     // sees and steers what their own tenant has
)

// Levels are those that a person may have.
var Levels = []Role{RoleAdmin, RoleOperator, RoleUser, RoleViewer}

// Principal is who makes a call, by credential.
type Principal struct {
	Role    Role
	Name    string // of a worker: its WorkerID; of a person: theirs; of another: the token's id
	KeyHash string // of a worker or a joining one: SHA-256 of its key, hex

	// Of a person: see [TokenSpec]. Token is the id of their token.
	// Of a job, whose ID is Name: its tenant, and the attempt's assignment as Token.
	Level  Role
	Tenant string
	Token  string

	// Since is set for a person who has the name of a removed one. Older records are not theirs.
	Since time.Time
}

// Within returns the tenant that the caller is kept to: that of a user or a job, "" of others.
func (p Principal) Within() string {
	if p.Role == RolePerson && p.Level == RoleUser || p.Role == RoleJob {
		return p.Tenant
	}
	return ""
}

// String returns "role:name".
func (p Principal) String() string { return string(p.Role) + ":" + p.Name }

type principalKey struct{}

// WithPrincipal returns a context that carries who makes the call.
func WithPrincipal(ctx context.Context, p Principal) context.Context {
	return context.WithValue(ctx, principalKey{}, p)
}

// PrincipalFrom returns who makes the call; the zero Principal if nobody was set.
func PrincipalFrom(ctx context.Context) Principal {
	p, _ := ctx.Value(principalKey{}).(Principal)
	return p
}

// SessionInfo says as whom a call is made, and what that may do.
type SessionInfo struct {
	Role      Role       `json:"role"`
	Name      string     `json:"name"`             // of the person, or the token's id
	Level     Role       `json:"level,omitempty"`  // of a person; see [TokenSpec]
	Tenant    string     `json:"tenant,omitempty"` // of a person
	ExpiresAt *time.Time `json:"expires_at"`
	May       []string   `json:"may"` // the routes that it may use, as in "POST /v1/jobs"
	ClusterID string     `json:"cluster_id"`
	Version   string     `json:"version"`
	Address   string     `json:"address,omitempty"` // the URL of the control plane for workers; a loopback one if it serves no other hosts
}

// SessionRequest signs a browser in.
type SessionRequest struct {
	Code string `json:"code"` // of a login link, or the text of a token
}

// LoginCode lets one browser in, once.
type LoginCode struct {
	Code      string    `json:"code"`
	Path      string    `json:"path"` // of the console, with the code
	ExpiresAt time.Time `json:"expires_at"`
}

// OnBus reports whether the role is one of the message bus, and of nothing else.
func (r Role) OnBus() bool {
	return r == RoleExecutor || r == RoleProducer || r == RoleSource || r == RoleViewer
}
