package fabric

import (
	"bytes"
	"context"
	"path/filepath"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// variableMigration seals the variables that earlier releases stored as plain text. It runs while the journal opens, so it
// opens the file store and the key itself, and only if there is something to seal.
type variableMigration struct {
	dir  string
	conf artifact.Config

	store  *artifact.Store
	box    *sealed.Box
	stored map[string]bool // by hash; true once the blob is in the trash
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

func (m *variableMigration) seal(ctx context.Context, v journal.Variables) (_ map[string]string, err error) {
	if m.store == nil {
		if err := m.open(); err != nil {
			return nil, err
		}
	}
	template := sealed.Template{Literal: v.Template[jobs.EnvLiteral]} // {} was not replaced in variables
	env, blob := m.box.Seal(v.Env, func(name, _ string) bool { return template.Fills(name, v.Template[name]) })
	if blob == nil {
		return env, nil
	}
	trashed, stored := m.stored[blob.SHA256]
	if !stored {
		err = m.store.Put(ctx, blob.SHA256, int64(len(blob.Data)), bytes.NewReader(blob.Data))
	}
	if m.stored[blob.SHA256] = trashed || v.OfJob; err == nil && v.OfJob && !trashed {
		err = m.store.Trash([]string{blob.SHA256}) // it stays unless the files of all its jobs were deleted
	}
	return env, err
}

func (m *variableMigration) close() error {
	if m.store == nil {
		return nil
	}
	return m.store.Close()
}
