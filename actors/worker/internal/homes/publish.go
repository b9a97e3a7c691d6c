package homes

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

const (
	// systemDir holds the homes of the installed service. Only their accounts are published.
	systemDir = "/var/lib/entropy-homes"
	// userRecords is where nss-systemd finds accounts until the next boot; see nss-systemd(8).
	userRecords = "/run/userdb"
)

// publish lets programs outside jobs, such as ps and ls, show an account's name. Nobody can log in as the account.
func (s *Store) publish(a jobs.Account) {
	if s.conf.Dir != systemDir {
		return
	}
	name := nameOf(a)
	err := os.Mkdir(userRecords, 0o755)
	if err == nil {
		err = os.Chmod(userRecords, 0o755) // whatever the umask
	} else if os.IsExist(err) {
		err = nil
	}
	for suffix, record := range map[string]map[string]any{
		".user": {"userName": name, "uid": a.UID, "gid": a.UID, "disposition": "system", "locked": true,
			"homeDirectory": "/", "shell": "/usr/sbin/nologin"}, // not its home, where a job could put authorized_keys
		".group": {"groupName": name, "gid": a.UID, "disposition": "system"},
	} {
		text, _ := json.Marshal(record) // strings, numbers and booleans
		for _, key := range []string{name, strconv.Itoa(a.UID)} {
			err = errors.Join(err, atomicfile.Write(filepath.Join(userRecords, key+suffix), text, 0o644))
		}
	}
	if err != nil {
		s.conf.Logger.Warn("cannot publish an account's name, so ps and ls show its UID", slog.String("account", name), slog.Any("error", err))
	}
}
