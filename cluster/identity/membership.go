package identity

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/serverlist"
)

// The files in a worker's data directory. A control plane also has ClusterKeyFile.
const (
	// ClusterKeyFile holds the cluster's shared [Keyring], with mode 0600. The control plane creates it on its first
	// start, and a worker receives it when it joins.
	ClusterKeyFile = "cluster.key"
	// MembershipFile holds a worker's [Membership].
	MembershipFile = "cluster.json"
	// WorkerKeyFile holds a worker's own credential, with mode 0600.
	WorkerKeyFile = "worker.key"
	// ServerFile holds the address at which a worker last reached its control plane.
	ServerFile = "server.url"
)

// Membership identifies the cluster that a worker has joined. The worker rejects other clusters until [Forget] is called.
type Membership struct {
	ClusterID string `json:"cluster_id"`
	CAPin     string `json:"ca_pin"` // "" when the control plane serves plain HTTP to other hosts
	// Authority is the latest CA rotation version that the worker has applied; see [jobs.Registered].
	Authority uint64 `json:"authority,omitempty"`
}

// LoadMembership reads the membership from a worker's data directory. The error is fs.ErrNotExist if the worker has
// not joined yet.
func LoadMembership(dir string) (Membership, error) {
	path := filepath.Join(dir, MembershipFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return Membership{}, fmt.Errorf("read membership: %w", err)
	}
	var m Membership
	if err := json.Unmarshal(b, &m); err != nil || m.ClusterID == "" {
		return Membership{}, entropy.Errorf(entropy.CodeInvalid, "%s is damaged, so this worker cannot identify its cluster", path).
			WithHint("restore it, or run entropy worker reset-identity and join again with a token")
	}
	return m, nil
}

// SaveMembership durably saves a worker's membership. It writes the keyring first, so that a crash cannot leave the
// membership without it. An empty keyring is not written.
func SaveMembership(dir string, m Membership, k Keyring) error {
	if len(k.Keys) > 0 {
		if err := SaveKeyring(filepath.Join(dir, ClusterKeyFile), k); err != nil {
			return err
		}
	}
	b, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode membership: %w", err)
	}
	return writeFile(filepath.Join(dir, MembershipFile), string(b)+"\n", 0o600)
}

// Forget deletes a worker's identity from its data directory: the membership, the cluster key, the worker's own keys
// and the control plane's address. It keeps the spool and job files. It returns the names of the deleted files.
func Forget(dir string) (removed []string, err error) {
	// Remove the membership first, so that a partial removal does not leave the worker tied to the cluster.
	for _, name := range []string{MembershipFile, ClusterKeyFile, WorkerKeyFile, ServerFile, SigningKeyFile, ClientCertFile, ClientKeyFile, EpochFile,
		serverlist.Name} {
		switch err := os.Remove(filepath.Join(dir, name)); {
		case err == nil:
			removed = append(removed, name)
		case !errors.Is(err, fs.ErrNotExist):
			return removed, fmt.Errorf("forget identity: %w", err)
		}
	}
	if len(removed) == 0 {
		return nil, nil
	}
	return removed, atomicfile.SyncDir(dir)
}
