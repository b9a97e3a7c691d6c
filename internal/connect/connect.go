// Package connect finds the default control plane and credentials for a program or command. It checks the environment,
// then the login saved by `entropy login`, then a control plane on this host.
package connect

import (
	"cmp"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// Files of a control plane's data directory.
const (
	URLFile        = "control.url" // holds the control plane's URL; on loopback, the one with TLS
	AdminTokenFile = "admin.token"
	AutostartDir   = "autostart" // holds the address and log of a cluster that --here has started
)

// DefaultListen is the control plane's default listen address.
const DefaultListen = "127.0.0.1:7600"

// Finder locates a control plane and its credentials. Its fields take precedence over all other sources.
type Finder struct {
	Env                       func(string) string // reads an environment variable; nil means os.Getenv
	Server, TokenFile, CAFile string
	UseProxy                  bool                             // see [Finder.Proxy]
	Note                      func(format string, args ...any) // receives warnings; may be nil
}

// Getenv returns the value of an environment variable.
func (f *Finder) Getenv(name string) string {
	if f.Env != nil {
		return f.Env(name)
	}
	return os.Getenv(name)
}

// Client returns a client configuration with the control plane's address and the credentials.
func (f *Finder) Client() (entropy.ClientConfig, error) {
	server, err := f.Address()
	if err != nil {
		return entropy.ClientConfig{}, err
	}
	token, err := f.Token(server)
	if err != nil {
		return entropy.ClientConfig{}, err
	}
	proxy, err := f.Proxy()
	if err != nil {
		return entropy.ClientConfig{}, err
	}
	roots, err := f.Roots(server, token)
	return f.Certified(f.withStandbys(entropy.ClientConfig{Server: server, Token: token, RootCAs: roots, Proxy: proxy, Spawner: f.Spawner()})), err
}

// Spawner returns the attempt that this program runs in, or the zero value outside of a job.
func (f *Finder) Spawner() jobs.Spawner {
	return jobs.Spawner{JobID: entropy.JobID(f.Getenv("ENTROPY_JOB_ID")), AssignmentID: entropy.AssignmentID(f.Getenv("ENTROPY_ASSIGNMENT_ID"))}
}

// DataDir returns the default data directory of a control plane: $XDG_STATE_HOME/entropy if that variable is set,
// otherwise /var/lib/entropy for root and ~/.local/state/entropy for other users.
func (f *Finder) DataDir() string {
	if dir := f.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "entropy")
	}
	if os.Geteuid() == 0 {
		return "/var/lib/entropy"
	}
	return filepath.Join(f.home(), ".local", "state", "entropy")
}

// home returns the user's home directory. On Windows only some shells set HOME, and all must find the same login.
func (f *Finder) home() string {
	if runtime.GOOS == "windows" {
		return f.Getenv("USERPROFILE")
	}
	return f.Getenv("HOME")
}

// Address returns the URL of the control plane.
func (f *Finder) Address() (string, error) {
	if s := cmp.Or(f.Server, f.Getenv("ENTROPY_SERVER")); s != "" {
		return s, nil
	}
	if l, err := f.Login(); err != nil || l.Server != "" {
		return l.Server, err
	}
	return f.local()
}

// local returns the URL of the control plane on this host or, on a standby's host, of the one that it follows.
func (f *Finder) local() (string, error) {
	dir, err := f.ControlDir()
	if err != nil {
		return "", entropy.AsError(err).WithHint("name the control plane with --server and --token-file")
	}
	return fileOr(filepath.Join(dir, URLFile), cmp.Or(PrimaryOf(dir), "https://"+DefaultListen))
}

// Token returns the token to send to server. The local control plane's admin token is sent only to servers on this
// host and to a standby's primary, so that it cannot leak to an arbitrary address.
func (f *Finder) Token(server string) (string, error) {
	if f.TokenFile != "" {
		return f.read(f.TokenFile)
	}
	if t := strings.TrimSpace(f.Getenv("ENTROPY_TOKEN")); t != "" {
		return t, nil
	}
	if file := f.Getenv("ENTROPY_TOKEN_FILE"); file != "" {
		return f.read(file)
	}
	if l, err := f.Login(); err != nil || l.Token != "" && l.Server == server {
		return l.Token, err
	}
	local, err := f.local()
	if err != nil {
		return "", err
	}
	if server != local && !OnLoopback(server) {
		return "", noToken(server).WithHint("sign in with entropy login, or set --token-file or ENTROPY_TOKEN_FILE")
	}
	dir, _ := f.ControlDir() // cannot fail: f.local, above, made the same call
	file := filepath.Join(dir, AdminTokenFile)
	token, err := fileOr(file, "")
	if _, unused := os.Stat(filepath.Join(dir, identity.CACertFile)); err == nil && token == "" && unused == nil {
		err = noToken(server).
			WithHint(`set --token-file or ENTROPY_TOKEN_FILE; if all admin tokens are lost, write "new" into %s and restart the control plane`, file)
	} else if err == nil && token == "" {
		err = noToken(server).WithHint("%s",
			cmp.Or(f.ServiceAdvice(), file+" does not exist: start a control plane with entropy up, or set --token-file or ENTROPY_TOKEN_FILE"))
	}
	return token, err
}

func noToken(server string) *entropy.Error {
	return entropy.Errorf(entropy.CodeUnauthorized, "no token found for %s", server)
}

// Roots returns the CAs to trust for server. A configured CA file takes precedence. Otherwise, if the server is on
// loopback and the token is not a ticket (which names its own CA), Roots returns the local control plane's CA. A nil
// result means that the ticket's CA or the system's CAs apply.
func (f *Finder) Roots(server, token string) (*x509.CertPool, error) {
	if file := cmp.Or(f.CAFile, f.Getenv("ENTROPY_CA_FILE")); file != "" {
		return ReadRoots(file)
	}
	if auth.IsTicket(token) || !OnLoopback(server) {
		return nil, nil
	}
	dir, err := f.ControlDir()
	own := filepath.Join(dir, identity.CACertFile)
	if _, missing := os.Stat(own); err != nil || missing != nil {
		return nil, nil
	}
	return ReadRoots(own)
}

// ReadRoots reads CA certificates from a PEM file. It returns nil if the file name is empty.
func ReadRoots(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := smallfile.Read(file)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "cannot read the CA file: %v", err).WithHint("set --ca-file or ENTROPY_CA_FILE to a readable PEM file")
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, entropy.Errorf(entropy.CodeInvalid, "%s contains no certificate", file).WithHint("use a PEM file that begins with -----BEGIN CERTIFICATE-----")
	}
	return pool, nil
}

// Login is the server and token saved by entropy login.
type Login struct {
	Server string `json:"server"`
	Token  string `json:"token"`
}

// LoginFile returns the path of the saved login, or "" if the account has no configuration directory.
func (f *Finder) LoginFile() string {
	dir := f.Getenv("XDG_CONFIG_HOME")
	if !filepath.IsAbs(dir) {
		if dir = f.home(); !filepath.IsAbs(dir) {
			return ""
		}
		dir = filepath.Join(dir, ".config")
	}
	return filepath.Join(dir, "entropy", "login.json")
}

// Login returns the saved login, or the zero value if the user is not signed in.
func (f *Finder) Login() (l Login, err error) {
	file := f.LoginFile()
	if file == "" {
		return l, nil
	}
	text, err := identity.ReadSecretFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err == nil {
		err = json.Unmarshal([]byte(text), &l)
	}
	if err != nil {
		return Login{}, entropy.Errorf(entropy.CodeInvalid, "%s cannot be used: %s", file, entropy.AsError(err).Message).
			WithHint("sign in again: entropy login SERVER")
	}
	return l, nil
}

// SaveLogin replaces the account's login.
func (f *Finder) SaveLogin(l Login) error {
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(f.LoginFile()), 0o700); err != nil {
		return fmt.Errorf("save the login: %w", err)
	}
	return identity.WriteSecretFile(f.LoginFile(), string(text))
}

// read reads a token file, and warns if other users can read it.
func (f *Finder) read(file string) (string, error) {
	if fi, err := os.Stat(file); err == nil && fi.Mode().Perm()&0o004 != 0 && runtime.GOOS != "windows" && f.Note != nil {
		f.Note("every user on this machine can read the token in %s; restrict it with chmod 600", file)
	}
	return ReadToken(file)
}

// ReadToken reads a token from a file, which must exist.
func ReadToken(file string) (string, error) {
	b, err := textfile.ReadFile(file, 1<<16)
	if err != nil {
		return "", entropy.Errorf(entropy.CodeInvalid, "cannot read the token file: %v", entropy.AsError(err).Message).
			WithHint("set --token-file or ENTROPY_TOKEN_FILE to a readable file")
	}
	return CheckToken(file, string(b))
}

// CheckToken validates and returns the single token in text. The first argument describes the token's source for error
// messages.
func CheckToken(where, text string) (string, error) {
	token := strings.TrimSpace(text)
	if token == "" || strings.ContainsAny(token, "\r\n") || len(token) > 4096 {
		return "", entropy.Errorf(entropy.CodeInvalid, "%s does not contain a token", where).
			WithHint("a token is a single line, like the control plane's admin.token")
	}
	if _, err := identity.Parse(token); err != nil { // no server would accept a malformed token
		return "", entropy.Errorf(entropy.CodeInvalid, "%s: %s", where, entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
	}
	return token, nil
}

// fileOr returns the trimmed content of a file, or the given default if the file does not exist.
func fileOr(file, other string) (string, error) {
	b, err := smallfile.Read(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return other, nil
	case errors.Is(err, fs.ErrPermission):
		return "", entropy.Errorf(entropy.CodeForbidden, "%s is not readable by this user", file).WithHint(
			"run as the control plane's user, or set ENTROPY_SERVER and ENTROPY_TOKEN_FILE")
	case err != nil:
		return "", err
	}
	if s := strings.TrimSpace(string(b)); s != "" {
		return s, nil
	}
	return other, nil
}

// OnLoopback reports whether server is a loopback URL, or a comma-separated list of only loopback URLs.
func OnLoopback(server string) bool {
	if first, rest, several := strings.Cut(server, ","); several {
		return OnLoopback(first) && OnLoopback(rest)
	}
	u, err := url.Parse(strings.TrimSpace(server))
	if err != nil {
		return false
	}
	ip := net.ParseIP(u.Hostname())
	return u.Hostname() == "localhost" || ip != nil && ip.IsLoopback()
}

// IsJobToken reports whether text is the token of an actor's attempt.
func IsJobToken(text string) bool {
	c, err := identity.Parse(strings.TrimSpace(text))
	return err == nil && c.Role == core.RoleJob
}
