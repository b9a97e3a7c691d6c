package bus

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Role determines a credential's permissions on the bus.
type Role string

// The roles. Only this process has RoleControl: its credential is generated at every start and never leaves memory.
const (
	RoleControl  Role = "control"  // full access
	RoleProducer Role = "producer" // requests actions
	RoleExecutor Role = "executor" // carries out the actions of its commands
	RoleReader   Role = "viewer"   // reads journal events and the analyzer's findings
	RoleSource   Role = "source"   // publishes external events
)

// Credential describes a bus user, who authenticates with a password or an nkey.
type Credential struct {
	// Name is the user name, which also identifies an executor in subjects: 1 to 64 letters, digits, '_' and '-'.
	Name string
	Role Role
	// Commands lists the commands that an executor may run.
	Commands []string
	// PasswordHash is [HashPassword] of the password; "" when it has none. A password
	// is a random secret, so that it needs no slow hash.
	PasswordHash string
	// FormerHash is the hash of a rotated password that is still in its grace period. [Users] must omit it once
	// that period ends.
	FormerHash string
	// PublicKey is the public half of an nkey, "U…"; "" when it has none.
	PublicKey string
	// ExpiresAt is when the credential expires and its connections are closed; zero means never.
	ExpiresAt time.Time
}

// Users looks up credentials for the embedded server. It is called concurrently and must be fast, because
// connecting clients wait for it.
type Users interface {
	// User returns the credential whose user name or public nkey is id.
	User(id string) (Credential, bool)
}

// Inbox returns the prefix of a user's private reply subjects. Configure the client to use it, because not every
// role may subscribe to the default inbox.
func Inbox(name string) string { return "_INBOX_" + name }

// entityKind matches entity kinds that are valid as a subject token.
var entityKind = lazyregexp.New(`^[a-z0-9_-]{1,64}$`)

// Subjects is a publish or subscribe permission. A subject must match Allow and must not match Deny.
type Subjects struct{ Allow, Deny []string }

// Permissions returns the subjects that a credential may publish and subscribe to. It is the only definition of these
// permissions, and an external server's configuration should match it. A credential with an invalid name or role gets
// none. Pass [Config.Sources] as sources. A client with [RoleSource] may publish more than one level below
// events.normalized only under those prefixes, because no stream would store other such subjects.
func Permissions(c Credential, sources ...string) (publish, subscribe Subjects) {
	if !tokenPattern().MatchString(c.Name) {
		return publish, subscribe
	}
	subscribe.Allow = []string{Inbox(c.Name) + ".>"}
	switch c.Role {
	case RoleControl:
		return Subjects{Allow: []string{">"}}, Subjects{Allow: []string{">"}}
	case RoleProducer, RoleReader:
		subscribe.Allow = append(subscribe.Allow, "_INBOX.>") // safe, because the account has no other user
		for _, p := range paths(c) {
			if p.manner == hear {
				subscribe.Allow = append(subscribe.Allow, p.here)
			} else {
				publish.Allow = append(publish.Allow, p.here)
			}
		}
	case RoleSource:
		// Debezium Server can use only the default inbox. Only sources share it, and only for acknowledgments.
		subscribe.Allow = append(subscribe.Allow, "_INBOX.>")
		publish.Allow = sourceSubjects(sources)
		publish.Deny = []string{SubjectNormalized + "." + ownToken, subjectEvents + ".>"}
	case RoleExecutor:
		publish.Allow = []string{SubjectProgress + "." + c.Name, SubjectResult + "." + c.Name}
		subscribe.Allow = append(subscribe.Allow, SubjectVerdict+"."+c.Name)
		for _, command := range c.Commands {
			if !tokenPattern().MatchString(command) {
				continue
			}
			durable := CommandConsumer(command)
			publish.Allow = append(publish.Allow,
				fmt.Sprintf("$JS.API.CONSUMER.INFO.%s.%s", StreamOrders, durable),
				fmt.Sprintf("$JS.API.CONSUMER.MSG.NEXT.%s.%s", StreamOrders, durable),
				fmt.Sprintf("$JS.ACK.%s.%s.>", StreamOrders, durable),
				fmt.Sprintf("$JS.ACK.*.*.%s.%s.>", StreamOrders, durable)) // newer servers add the domain and account
		}
	default:
		subscribe.Allow = nil
	}
	return publish, subscribe
}
