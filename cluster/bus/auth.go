package bus

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/entropy-fabric/entropy/cluster/internal/guesses"
)

// HashPassword returns the stored form of a password: its SHA-256 in hex. This is only safe for random secrets,
// such as the ones that Entropy generates.
func HashPassword(password string) string {
	h := sha256.Sum256([]byte(password))
	return hex.EncodeToString(h[:])
}

// authenticator authenticates clients of the embedded server and assigns their permissions.
type authenticator struct {
	users      Users
	controlKey string // the public nkey of this process
	sources    []string
	logger     *slog.Logger
	failed     *guesses.Limit
	preparing  atomic.Pointer[preparation]

	// mu is read-locked during authentication, so that a concurrent revocation cannot miss a client: either it
	// sees the new connection, or the credential lookup fails.
	mu     sync.RWMutex
	server *server.Server
	making sync.Mutex // held while creating an account; acquired after mu
}

// preparation tracks the period from a server's start until its streams and consumers exist. Connecting clients wait
// until it is over, because some fail permanently if their consumer is missing.
type preparation struct {
	done <-chan struct{}
	end  func()
}

// maxPreparationWait limits how long a connecting client waits for the streams. It is shorter than the server's
// authentication timeout.
const maxPreparationWait = 4 * time.Second

func (a *authenticator) serve(s *server.Server) {
	done := make(chan struct{})
	a.preparing.Store(&preparation{done, sync.OnceFunc(func() { close(done) })})
	a.mu.Lock()
	defer a.mu.Unlock()
	a.server = s
}

// Check implements server.Authentication.
func (a *authenticator) Check(c server.ClientAuthentication) bool {
	if c.GetOpts().Nkey != a.controlKey {
		select {
		case <-a.preparing.Load().done:
		case <-time.After(maxPreparationWait):
		}
	}
	a.mu.RLock()
	defer a.mu.RUnlock()
	cred, ok := a.identify(c)
	if !ok {
		if host, _, err := net.SplitHostPort(c.RemoteAddress().String()); err != nil || a.failed.Take(host) { // rate-limited: guessing must not flood the log
			a.logger.Warn("refused a connection to the bus", "from", c.RemoteAddress(), "user", printable(c.GetOpts().Username))
		}
		return false
	}
	publish, subscribe := Permissions(cred, a.sources...)
	if len(subscribe.Allow) == 0 {
		return false
	}
	account, err := a.account(cred)
	if err != nil {
		a.logger.Error("cannot create an account on the bus", "user", cred.Name, "error", err)
		return false
	}
	c.RegisterUser(&server.User{
		Username: cred.Name, Account: account, ConnectionDeadline: cred.ExpiresAt,
		Permissions: &server.Permissions{Publish: subjectPermission(publish), Subscribe: subjectPermission(subscribe)},
	})
	return true
}

// subjectPermission converts s for the server. An empty allow list becomes deny-all, because NATS would treat it
// as allow-all.
func subjectPermission(s Subjects) *server.SubjectPermission {
	if len(s.Allow) == 0 {
		return &server.SubjectPermission{Deny: []string{">"}}
	}
	return &server.SubjectPermission{Allow: s.Allow, Deny: s.Deny}
}

// identify verifies a client's credential and returns it. An nkey must sign the server's nonce, and a password
// must match the stored hash. A bare user name or a NATS token is rejected.
func (a *authenticator) identify(c server.ClientAuthentication) (Credential, bool) {
	o := c.GetOpts()
	if c.Kind() != server.CLIENT {
		return Credential{}, false
	}
	if o.Nkey != "" {
		if !signed(o.Nkey, o.Sig, c.GetNonce()) {
			return Credential{}, false
		}
		if o.Nkey == a.controlKey {
			return Credential{Name: controlName, Role: RoleControl}, true
		}
		cred, ok := a.find(o.Nkey)
		return cred, ok && cred.PublicKey == o.Nkey
	}
	if o.Username == "" || o.Password == "" {
		return Credential{}, false
	}
	cred, ok := a.find(o.Username)
	shown := []byte(HashPassword(o.Password))
	same := subtle.ConstantTimeCompare(shown, []byte(cred.PasswordHash)) | subtle.ConstantTimeCompare(shown, []byte(cred.FormerHash))
	return cred, ok && same == 1 && cred.PasswordHash != "" && cred.Name == o.Username
}

// find looks up an unexpired credential. It rejects the name that is reserved for the control plane.
func (a *authenticator) find(id string) (Credential, bool) {
	if a.users == nil || len(id) > 128 {
		return Credential{}, false
	}
	cred, ok := a.users.User(id)
	if !ok || cred.Name == controlName || !cred.ExpiresAt.IsZero() && !time.Now().Before(cred.ExpiresAt) {
		return Credential{}, false
	}
	return cred, true
}

func signed(public, signature string, nonce []byte) bool {
	sig, err := base64.RawURLEncoding.DecodeString(signature)
	if err != nil {
		if sig, err = base64.StdEncoding.DecodeString(signature); err != nil {
			return false
		}
	}
	key, err := nkeys.FromPublicKey(public)
	return err == nil && len(nonce) > 0 && nkeys.IsValidPublicUserKey(public) && key.Verify(nonce, sig) == nil
}

// Revoke closes a credential's connections immediately and returns their number. The caller must first remove the
// credential from Config.Users.
func (b *Bus) Revoke(c Credential) int {
	if b.embedded == nil {
		return 0
	}
	return b.embedded.auth.disconnect(c)
}

func (a *authenticator) disconnect(cred Credential) (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var ids []uint64
	a.eachConn(func(id uint64, user string) {
		if user == cred.Name || user == cred.PublicKey {
			ids = append(ids, id)
		}
	})
	for _, id := range ids {
		if a.server.DisconnectClientByID(id) == nil {
			n++
		}
	}
	return n
}

// eachConn calls f for every authenticated connection. The caller holds mu.
func (a *authenticator) eachConn(f func(id uint64, user string)) {
	const page = 1024
	for offset := 0; a.server != nil; offset += page {
		conns, err := a.server.Connz(&server.ConnzOptions{Username: true, Offset: offset, Limit: page})
		if err != nil || len(conns.Conns) == 0 {
			return
		}
		for _, c := range conns.Conns {
			if c.AuthorizedUser != "" {
				f(c.Cid, c.AuthorizedUser)
			}
		}
	}
}

// Connected returns the user names or nkeys of the clients connected to the embedded server. It returns nil for an
// external server.
func (b *Bus) Connected() map[string]bool {
	if b.embedded == nil {
		return nil
	}
	a := b.embedded.auth
	names := make(map[string]bool)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.eachConn(func(_ uint64, user string) { names[user] = true })
	return names
}

// printable truncates untrusted input and replaces its unprintable bytes, so that it is safe to log.
func printable(s string) string {
	b := []byte(s[:min(len(s), 64)])
	for i := range b {
		if b[i] < ' ' || b[i] > '~' {
			b[i] = '?'
		}
	}
	return string(b)
}
