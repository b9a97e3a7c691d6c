package persistence_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy/persistence"
)

func TestSpace(t *testing.T) {
	dir := t.TempDir()
	if free, size, err := persistence.Space(dir); err != nil || free == 0 || free > size {
		t.Errorf("Space = %d, %d, %v", free, size, err)
	}
	if _, _, err := persistence.Space(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Space of a missing path: %v", err)
	}
}
