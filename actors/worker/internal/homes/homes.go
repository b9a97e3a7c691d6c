// Package homes keeps users' lasting accounts on a worker's host: it checks that their UIDs are free, creates their home
// directories, and removes caches from those that exceed a limit.
//
// All workers on a host may share one directory:
//
//	NAME/           an account's home directory
//	.accounts/UID   the account's record; it is locked while a job runs
package homes

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/format/uidrange"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

const (
	recordsDir = ".accounts"

	// How long the result of checking an account against the host's databases is reused.
	admittedTTL = time.Hour
	refusedTTL  = 5 * time.Second
)

// Config configures a [Store].
type Config struct {
	Dir    string
	UIDs   uidrange.Range
	Limit  int64 // bytes for each home; 0 means a tenth of the disk, and at least 4 GiB
	Logger *slog.Logger
}

// Store holds the accounts of one directory. It is safe for concurrent use.
type Store struct {
	conf Config
	host host

	admitting sync.Mutex
	verdicts  map[jobs.Account]verdict

	mu    sync.Mutex
	usage map[jobs.Account]*usage
}

// verdict is a cached result of [Store.Admit].
type verdict struct {
	err   error
	until time.Time
}

// Open opens the directory, and creates it if necessary.
func Open(conf Config) (*Store, error) {
	s := &Store{conf: conf, host: host{etc: "/etc", getent: "getent"}, verdicts: map[jobs.Account]verdict{}, usage: map[jobs.Account]*usage{}}
	if err := s.makeDirs(); err != nil {
		return nil, err
	}
	if conf.Limit == 0 {
		_, disk, _ := system.Disk(conf.Dir)
		s.conf.Limit = max(disk/10, 4<<30)
	}
	for _, a := range s.Recorded() {
		s.Use(a) // its jobs may have run since it was last measured
		s.publish(a)
	}
	return s, nil
}

func (s *Store) makeDirs() error {
	dir := s.conf.Dir
	if err := os.Mkdir(dir, 0o711); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create the directory for users' homes: %w", err)
	}
	if fi, err := os.Lstat(dir); err != nil || !fi.IsDir() || system.OwnerOf(fi) != os.Geteuid() {
		return entropy.Errorf(entropy.CodeConflict, "%s is not a directory owned by the worker", dir).
			WithHint("move it away; to keep the homes on another disk, mount that disk there")
	}
	return cmp.Or(os.Chmod(dir, 0o711), os.MkdirAll(filepath.Join(dir, recordsDir), 0o700)) // Chmod bypasses the umask
}

func recordFile(dir string, uid int) string { return filepath.Join(dir, recordsDir, strconv.Itoa(uid)) }

// Recorded returns the accounts that have been admitted, by any worker. It is never nil.
func (s *Store) Recorded() []jobs.Account {
	list, dir := []jobs.Account{}, filepath.Join(s.conf.Dir, recordsDir)
	files, _ := os.ReadDir(dir) // Admit reports unreadable records
	for _, f := range files {
		var a jobs.Account
		if found, err := atomicfile.ReadJSON(filepath.Join(dir, f.Name()), &a); found && err == nil && f.Name() == strconv.Itoa(a.UID) {
			list = append(list, a)
		}
	}
	return list
}

// Account returns the Unix account for an account of the control plane.
func (s *Store) Account(a jobs.Account) runas.Account {
	name := nameOf(a)
	return runas.Account{UID: a.UID, GID: a.UID, Name: name, Home: filepath.Join(s.conf.Dir, name), Shell: "/bin/sh", Allotted: true}
}

// nameOf returns a portable user name of at most 31 bytes, such as e-alice-xk3f9a. The UID at its end, in base 36, makes
// it unique.
func nameOf(a jobs.Account) string {
	owner := strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || '0' <= r && r <= '9' || r == '-' {
			return r
		}
		return '_'
	}, strings.ToLower(cmp.Or(a.User, a.Tenant)))
	return "e-" + owner[:min(len(owner), 22)] + "-" + strconv.FormatInt(int64(a.UID), 36)
}

// Admit returns an error, with advice, unless jobs may run under an account on this host. It records a new account
// durably. For a known account it costs one system call.
func (s *Store) Admit(a jobs.Account) error {
	s.admitting.Lock()
	defer s.admitting.Unlock()
	old := s.verdicts[a]
	if time.Now().Before(old.until) {
		if _, missing := os.Lstat(recordFile(s.conf.Dir, a.UID)); old.err != nil || missing == nil {
			return old.err
		}
	}
	err, ttl := s.checkAndRecord(a), admittedTTL
	if err != nil {
		if ttl = refusedTTL; old.err == nil {
			s.conf.Logger.Warn("the worker refuses an account's jobs", slog.String("account", nameOf(a)), slog.Any("error", err))
		}
	}
	s.verdicts[a] = verdict{err, time.Now().Add(ttl)}
	return err
}

func (s *Store) checkAndRecord(a jobs.Account) error {
	if !s.conf.UIDs.Contains(a.UID) {
		return fmt.Errorf("UID %d is outside this worker's range; change its --uid-range, or run: entropy policy set --uid-range %s", a.UID, s.conf.UIDs)
	}
	file := recordFile(s.conf.Dir, a.UID)
	_, missing := os.Lstat(file)
	switch holder, err := s.host.holder(a.UID, nameOf(a)); {
	case err != nil && missing != nil: // a known account keeps working while a directory server is down
		return fmt.Errorf("cannot check whether UID %d is free on this worker: %w", a.UID, err)
	case holder != "":
		return fmt.Errorf("UID %d (%s) conflicts with %s on this worker; remove that entry, "+
			"or set an unused --uid-range on the workers and with entropy policy set", a.UID, nameOf(a), holder)
	}
	text, err := json.Marshal(a)
	if err = cmp.Or(err, s.makeDirs()); err != nil {
		return err
	}
	if missing != nil {
		if err := atomicfile.Create(file, text, 0o600); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("record UID %d: %w", a.UID, err)
		}
	}
	var recorded jobs.Account
	if _, err := atomicfile.ReadJSON(file, &recorded); err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	if recorded != a {
		return fmt.Errorf("UID %d belonged to another user or cluster on this worker; remove that UID's home and other files there, and then delete %s", a.UID, file)
	}
	s.publish(a)
	return nil
}
