package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// AnyLocation as [Config.LocationID] accepts any location that already holds backups.
const AnyLocation = "*"

// admit checks, without writing, that the location is the expected one and belongs to the cluster. For a new location
// it returns the zero format.
func (s *storage) admit(ctx context.Context, cluster string, conf *Config) (format, error) {
	id := conf.LocationID
	f, err := s.format(ctx)
	if err == nil && f.ClusterID != cluster {
		if inferred, ok := s.inferFormat(ctx); ok {
			f = inferred
		}
	}
	isNew := errors.Is(err, fs.ErrNotExist)
	const hint = "mount its disk; if you replaced or emptied the location on purpose, run once: entropy backup --to %s --init"
	args := Location{Place: conf.Place, KeyFile: conf.KeyFile}.Args(conf.Dir) // without the key, the new location would be unencrypted
	switch {
	case isNew && id != "":
		if err := s.mustBeEmpty(ctx); err != nil {
			return f, err
		}
		return f, entropy.Errorf(entropy.CodeUnavailable, "the earlier backups in %s are gone: its disk may not be mounted", s.place).WithHint(hint, args)
	case isNew && s.key == nil && strings.HasPrefix(s.place, "s3://"):
		return f, cmp.Or[error](s.mustBeEmpty(ctx),
			entropy.Errorf(entropy.CodeInvalid, "%s needs a key, because a backup holds all the cluster's tokens and keys", s.place).
				WithHint("create one with: entropy backup keygen FILE; then add --backup-key-file FILE"))
	case isNew:
		return f, s.mustBeEmpty(ctx)
	case err != nil:
		return f, err
	case f.ClusterID != cluster:
		return f, entropy.Errorf(entropy.CodeConflict, "the destination holds backups of cluster %s, but this is cluster %s", f.ClusterID, cluster).
			WithHint("use a separate destination for each control plane")
	case id != "" && id != AnyLocation && id != f.ID && !f.inferred:
		return f, entropy.Errorf(entropy.CodeUnavailable, "%s is not the location of the earlier backups: another disk may be mounted there, or none", s.place).
			WithHint(hint, args)
	}
	return f, nil
}

// mustBeEmpty rejects a location that has backups but no format file, because their cluster and key are unknown.
func (s *storage) mustBeEmpty(ctx context.Context) error {
	names, err := lists(ctx, s.raw)
	if err == nil && len(names) > 0 {
		if _, err = s.format(ctx); errors.Is(err, fs.ErrNotExist) { // check again, in case a first backup has just finished
			return entropy.Errorf(entropy.CodeConflict, "%s contains backups, but its file named format is missing", s.place).
				WithHint("put the file back, or use a new, empty location; the backups can still be restored")
		}
	}
	return err
}

// claim checks the location with admit, writes its format file if necessary, and returns the location's ID. The
// caller holds the lock.
func (s *storage) claim(ctx context.Context, cluster string, conf *Config) (string, error) {
	f, err := s.admit(ctx, cluster, conf)
	if err != nil || f.ID != "" {
		return f.ID, err
	}
	f = format{Format: plainFormat, ClusterID: cluster, ID: rand.Text()}
	if id := conf.LocationID; id != "" && id != AnyLocation {
		f.ID = id
	}
	if s.key != nil {
		f.Format, f.KeyID = encryptedFormat, s.key.id
	}
	b, err := json.Marshal(f)
	if err == nil {
		err = s.raw.put(ctx, formatFile, append(b, '\n'))
	}
	if err != nil {
		return "", err
	}
	return f.ID, s.raw.settle(ctx)
}

// checkPaths rejects a destination or key file whose path would make the backup useless, and returns warnings for risky paths.
func (c *Config) checkPaths() (warnings []string, err error) {
	local := !strings.Contains(c.Place, "://") && c.Place != ""
	switch {
	case local && c.contains(c.Place):
		return nil, entropy.Errorf(entropy.CodeInvalid, "%s is inside the data directory, so the backup would be lost with the data", c.Place).
			WithHint("choose a destination on another disk or machine")
	case c.KeyFile == "":
	case local && inside(c.KeyFile, c.Place):
		return nil, entropy.Errorf(entropy.CodeInvalid, "the backup key %s is inside the backup location, so anyone who can read the backups can decrypt them",
			c.KeyFile).WithHint("move the key elsewhere")
	case c.contains(c.KeyFile):
		warnings = append(warnings, "the backup key "+c.KeyFile+" is inside the data directory and would be lost with it; keep a copy on another machine")
	}
	return warnings, nil
}

// contains reports whether a path is in the data directory. That includes its standard subdirectories, which may be
// symbolic links to other places.
func (c *Config) contains(path string) bool {
	return inside(path, c.Dir) || slices.ContainsFunc(datadir.Folders, func(rel string) bool { return inside(path, filepath.Join(c.Dir, rel)) })
}

// inside reports whether path is dir or lies below it.
func inside(path, dir string) bool {
	rel, err := filepath.Rel(resolve(dir), resolve(path))
	return err == nil && filepath.IsLocal(rel)
}

// resolve makes a path absolute and follows the symbolic links in the part that exists.
func resolve(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolve(parent), filepath.Base(path))
	}
	return path
}

// sameDisk reports whether two paths exist on one file system.
func sameDisk(a, b string) bool {
	x, err1 := os.Stat(a)
	y, err2 := os.Stat(b)
	return err1 == nil && err2 == nil && system.FileOf(x).Device == system.FileOf(y).Device
}
