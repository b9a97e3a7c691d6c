package worker

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// loginTTL limits how long a login is cached, because group membership changes.
const loginTTL = time.Minute

// logins finds the logins of users. The host gives the same answer for an unknown name as in an outage of its directory
// server, so a file records each name that has had a login. It is safe for concurrent use.
type logins struct {
	dir    string
	lookUp func(name string) (runas.Account, error)

	mu     sync.Mutex
	cached map[string]login
}

// login is the result of a lookup. It has the zero Account if the user has no login.
type login struct {
	runas.Account
	at  time.Time
	err error // the user's jobs must wait, because it is unknown which account is theirs
}

func newLogins(dataDir string) *logins {
	return &logins{dir: filepath.Join(dataDir, "logins"), lookUp: runas.Lookup, cached: map[string]login{}}
}

// of returns a submitter's login, which is never a system account.
func (l *logins) of(submitter string) login {
	name, ok := rights.User(submitter)
	if !ok {
		return login{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.cached[name]
	if time.Since(p.at) < loginTTL {
		return p
	}
	record := filepath.Join(l.dir, url.PathEscape(name)+".seen")
	_, err := os.Stat(record)
	seen := !errors.Is(err, fs.ErrNotExist)
	switch found, err := l.lookUp(name); {
	case err == nil && found.IsPerson():
		if p = (login{Account: found}); !seen {
			p.err = l.record(record)
		}
	case errors.Is(err, runas.ErrUnknown) && seen: // a job that was just admitted keeps the account
		p.err = fmt.Errorf("the host no longer knows %s; check its directory server, or remove %s if the login was deleted", name, record)
	case err == nil, errors.Is(err, runas.ErrUnknown):
		p = login{}
	case p.UID == 0: // a known login stays in use while the lookup is only slow
		p.err = err
	}
	p.at = time.Now()
	l.cached[name] = p
	return p
}

func (l *logins) record(path string) error {
	if err := os.MkdirAll(l.dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, nil, 0o600)
}
