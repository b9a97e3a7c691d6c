package fabric

import (
	"bytes"
	"context"
	"path/filepath"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/persistence/artifact"
)

// variableMigration seals the variables that earlier releases stored as plain text. It runs while the journal opens, so it
// opens the file store and the key itself, and only if there is something to seal.
type variableMigration struct {
	dir  string
	conf artifact.Config

	store  *artifact.Store
	box    *sealed.Box
	stored map[string]bool
}

func (m *variableMigration) open() (err error) {
	sealer, err := identity.OpenSealer(filepath.Join(m.dir, identity.SealKeyFile))
	if err == nil {
		m.store, err = artifact.Open(m.conf)
	}
	if err == nil {
		m.box, err = sealed.NewBox(m.store, sealer.Derive)
	}
	m.stored = make(map[string]bool)
	return err
}

func (m *variableMigration) seal(ctx context.Context, env map[string]string, template bool) (map[string]string, error) {
	if m.store == nil {
		if err := m.open(); err != nil {
			return nil, err
		}
	}
	isTemplate := sealed.Templates(env[jobs.EnvLiteral], "")
	env, blob := m.box.Seal(env, func(name, value string) bool { return template && isTemplate(name, value) })
	if blob == nil || m.stored[blob.SHA256] {
		return env, nil
	}
	m.stored[blob.SHA256] = true
	if err := m.store.Put(ctx, blob.SHA256, int64(len(blob.Data)), bytes.NewReader(blob.Data)); err != nil {
		return nil, err
	}
	return env, m.store.Trash([]string{blob.SHA256}) // the blob stays only if a job whose files were not deleted uses it
}

func (m *variableMigration) close() error {
	if m.store == nil {
		return nil
	}
	return m.store.Close()
}
