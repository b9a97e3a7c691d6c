package identity

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

const (
	// sessionTTL is how long a browser stays signed in. Use does not extend it, so a copied cookie expires too.
	sessionTTL = 7 * 24 * time.Hour
	// CodeFor is how long a one-time login code is valid.
	CodeFor = 10 * time.Minute
	// maxCodes limits the number of unused login codes. The oldest is evicted first.
	maxCodes = 100
)

// codes holds the unused one-time login codes.
type codes struct {
	mu    sync.Mutex
	items map[string]loginCode
}

type loginCode struct {
	token string
	until time.Time
}

// LoginCode returns a one-time code, valid for [CodeFor], that signs a browser in as the holder of the token with the
// given ID. It fails with CodeNotFound if the token is not valid.
func (a *Authenticator) LoginCode(token string) (code string, until time.Time, err error) {
	if a.liveHash(token) == "" {
		return "", time.Time{}, entropy.Errorf(entropy.CodeNotFound, "cannot sign in: token %.40q not found", token).WithHint("use an admin token")
	}
	code, until = rand.Text(), a.now().Add(CodeFor)
	a.codes.mu.Lock()
	defer a.codes.mu.Unlock()
	if a.codes.items == nil {
		a.codes.items = map[string]loginCode{}
	}
	oldest := ""
	for c, x := range a.codes.items {
		if x.until.Before(a.now()) {
			delete(a.codes.items, c)
		} else if oldest == "" || x.until.Before(a.codes.items[oldest].until) {
			oldest = c
		}
	}
	if len(a.codes.items) >= maxCodes {
		delete(a.codes.items, oldest)
	}
	a.codes.items[code] = loginCode{token, until}
	return code, until, nil
}

// Enter verifies a login code or a token's text, and returns the ID of the token to sign in with. It consumes the code.
func (a *Authenticator) Enter(text string) (token string, err error) {
	a.codes.mu.Lock()
	x, ok := a.codes.items[text]
	delete(a.codes.items, text)
	a.codes.mu.Unlock()
	if ok && a.now().Before(x.until) {
		return x.token, nil
	}
	c, err := Parse(strings.TrimSpace(text))
	if err == nil && c.Role != core.RoleAdmin && c.Role != core.RolePerson {
		return "", entropy.Errorf(entropy.CodeForbidden, "a token of role %s cannot sign in to the web console", c.Role).
			WithHint("use an admin token or a user's token")
	}
	if err != nil || !a.matchesCluster(c) {
		return "", entropy.Errorf(entropy.CodeUnauthorized, "this login link has already been used, has expired, or is not valid").
			WithHint("get a new link: entropy ui")
	}
	_, _, err = a.validToken(c)
	return c.ID, err
}

// Session returns the cookie that keeps a browser signed in as the holder of a token. The session is valid only as long
// as the token's current secret is.
func (a *Authenticator) Session(token string, secure bool) *http.Cookie {
	until := a.now().Add(sessionTTL)
	value := token + "." + strconv.FormatInt(until.UnixNano(), 10)
	value += "." + a.sign(value, a.liveHash(token))
	return &http.Cookie{Name: a.cookie(), Value: value, Path: "/", Expires: until, Secure: secure, HttpOnly: true, SameSite: http.SameSiteStrictMode}
}

// NoSession returns the cookie that signs a browser out.
func (a *Authenticator) NoSession() *http.Cookie {
	return &http.Cookie{Name: a.cookie(), Path: "/", MaxAge: -1, HttpOnly: true, SameSite: http.SameSiteStrictMode}
}

// cookie returns the session cookie's name. It includes part of the cluster ID, because cookies are not scoped by port
// and two control planes may share a host.
func (a *Authenticator) cookie() string {
	id := a.conf.ClusterID
	return "entropy-" + id[max(0, len(id)-12):]
}

// sign returns the MAC that authenticates a session and binds it to a token's secret.
func (a *Authenticator) sign(session, hash string) string {
	m := hmac.New(sha256.New, a.sessionKey)
	m.Write([]byte(session + "." + hash))
	return base64.RawURLEncoding.EncodeToString(m.Sum(nil))
}

// liveHash returns the hash of a token's secret, or "" if the token is unknown, revoked or expired.
func (a *Authenticator) liveHash(id string) string {
	a.mu.RLock()
	t, ok := a.tokens[id]
	a.mu.RUnlock()
	if !ok || t.Revoked || t.ExpiresAt != nil && !a.now().Before(*t.ExpiresAt) {
		return ""
	}
	return t.Hash
}

// SessionOf returns the token and the expiry time that identify a request's browser session, if it has a valid one.
func (a *Authenticator) SessionOf(r *http.Request) (token string, session time.Time, ok bool) {
	t, _, ok := a.session(r)
	if !ok {
		return "", time.Time{}, false
	}
	c, _ := r.Cookie(a.cookie()) // session has read it
	return t.ID, expiryOf(c.Value), true
}

// expiryOf returns the time in a cookie, which has the form TOKEN.TIME.MAC. It does not verify the cookie.
func expiryOf(cookie string) time.Time {
	fields := strings.Split(cookie, ".")
	nanoseconds, _ := strconv.ParseInt(fields[max(0, len(fields)-2)], 10, 64)
	return time.Unix(0, nanoseconds).UTC()
}

// session verifies a request's session cookie, and returns its token and expiry time.
func (a *Authenticator) session(r *http.Request) (auth.Token, time.Time, bool) {
	c, err := r.Cookie(a.cookie())
	if err != nil || len(c.Value) > 2*core.MaxIDLength {
		return auth.Token{}, time.Time{}, false
	}
	i := strings.LastIndexByte(c.Value, '.')
	k := strings.LastIndexByte(c.Value[:max(i, 0)], '.')
	if k < 0 {
		return auth.Token{}, time.Time{}, false
	}
	until := expiryOf(c.Value)
	a.mu.RLock()
	t, known := a.tokens[c.Value[:k]]
	a.mu.RUnlock()
	if !known || t.Revoked || t.SessionEnded(until) {
		return t, until, false
	}
	same := hmac.Equal([]byte(a.sign(c.Value[:i], t.Hash)), []byte(c.Value[i+1:]))
	if f := t.Former; !same && f != nil && hmac.Equal([]byte(a.sign(c.Value[:i], f.Hash)), []byte(c.Value[i+1:])) {
		if same = true; f.Until.Before(until) {
			until = f.Until
		}
	}
	if t.ExpiresAt != nil && t.ExpiresAt.Before(until) {
		until = *t.ExpiresAt
	}
	return t, until, same && a.now().Before(until)
}
