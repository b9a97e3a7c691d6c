package artifact

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Empty marker files track content that may be unused. They are not synced, because losing one only wastes space.
const (
	uploadDir = "upload" // upload/<tenant>/<sha256>.<size>
	trashDir  = "trash"  // trash/<sha256>
)

// Size returns the size of a blob, and whether it is stored. Unlike [Store.Has], it does not update the blob's
// modification time, so it does not postpone the removal of an unused blob.
func (s *Store) Size(sum string) (int64, bool) {
	if !core.ValidSHA256(sum) {
		return 0, false
	}
	info, err := os.Stat(s.blobPath(sum))
	if err != nil {
		return 0, false
	}
	return info.Size(), true
}

// NoteUpload records that a tenant uploads content that no job uses yet.
func (s *Store) NoteUpload(tenant, sum string, size int64) error {
	if err := errors.Join(core.ValidateID("tenant", tenant), s.checkContent(sum, size)); err != nil {
		return err
	}
	return s.mark(s.path(uploadDir, tenant), sum+"."+strconv.FormatInt(size, 10))
}

func (s *Store) mark(dir string, names ...string) error {
	err := os.MkdirAll(dir, 0o700)
	for i := 0; i < len(names) && err == nil; i++ {
		err = os.WriteFile(filepath.Join(dir, names[i]), nil, 0o600)
	}
	if err != nil {
		return s.fault("record unused files", err)
	}
	return nil
}

// eachMark calls f for each marker file in dir, which need not exist, and removes the file if f returns true.
func (s *Store) eachMark(dir string, f func(name string, made time.Time) (remove bool, err error)) error {
	marks, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s.fault("list unused files", err)
	}
	for _, e := range marks {
		info, err := e.Info()
		if err != nil {
			continue // removed meanwhile
		}
		remove, err := f(e.Name(), info.ModTime())
		if err == nil && remove {
			err = removeIfThere(filepath.Join(dir, e.Name()))
		}
		if err != nil {
			return s.fault("remove unused files", err)
		}
	}
	return nil
}

// Uploads returns the sizes of a tenant's recorded uploads by hash, including unfinished ones.
func (s *Store) Uploads(tenant string) (map[string]int64, error) {
	if err := core.ValidateID("tenant", tenant); err != nil {
		return nil, err
	}
	sizes := make(map[string]int64)
	return sizes, s.eachMark(s.path(uploadDir, tenant), func(name string, _ time.Time) (bool, error) {
		sum, text, _ := strings.Cut(name, ".")
		size, _ := strconv.ParseInt(text, 10, 64) // an unrecognized name counts as size 0
		sizes[sum] = max(sizes[sum], size)
		return false, nil
	})
}

// ForgetUploads removes the records of some of a tenant's uploads.
func (s *Store) ForgetUploads(tenant string, hashes []string) error {
	if err := core.ValidateID("tenant", tenant); err != nil || len(hashes) == 0 {
		return err
	}
	forget := make(map[string]bool, len(hashes))
	for _, sum := range hashes {
		forget[sum] = true
	}
	return s.eachMark(s.path(uploadDir, tenant), func(name string, _ time.Time) (bool, error) {
		sum, _, _ := strings.Cut(name, ".")
		return forget[sum], nil
	})
}

// TrashUploads moves all tenants' uploads that were recorded before the given time to the trash.
func (s *Store) TrashUploads(before time.Time) error {
	if err := s.dropPartials(before); err != nil {
		return err
	}
	return s.eachMark(s.path(uploadDir), func(tenant string, _ time.Time) (bool, error) {
		return false, s.eachMark(s.path(uploadDir, tenant), func(name string, made time.Time) (bool, error) {
			if sum, _, _ := strings.Cut(name, "."); made.Before(before) {
				return true, s.Trash([]string{sum})
			}
			return false, nil
		})
	})
}

// Trash marks content for [Store.EmptyTrash].
func (s *Store) Trash(hashes []string) error {
	for _, sum := range hashes {
		if err := s.checkContent(sum, -1); err != nil {
			return err
		}
	}
	return s.mark(s.path(trashDir), hashes...)
}

// idleSince reports whether a blob was last stored or looked up before t.
func (s *Store) idleSince(sum string, t time.Time) bool {
	info, err := os.Stat(s.blobPath(sum))
	return err == nil && info.ModTime().Before(t)
}

// EmptyTrash removes blobs that [Store.Trash] marked before the given time, unless they have been stored or looked up
// since that time. It first passes their hashes to the callback spare, which must delete from the set any that are
// still in use. Those blobs are kept and taken out of the trash.
func (s *Store) EmptyTrash(before time.Time, spare func(unused map[string]bool) error) error {
	unused, due := make(map[string]bool), make(map[string]bool)
	err := s.eachMark(s.path(trashDir), func(sum string, made time.Time) (bool, error) {
		// Only blobs that exist now are candidates. One that is stored later may be about to be used by a job, whatever
		// its mtime.
		_, stored := s.Size(sum)
		if stored && made.Before(before) && s.idleSince(sum, before) { // spare is costly, so wait until the blob can be removed
			unused[sum], due[sum] = true, true
		}
		return !stored, nil
	})
	if err != nil || len(due) == 0 {
		return err
	}
	if err := spare(unused); err != nil {
		return err
	}
	return s.eachMark(s.path(trashDir), func(sum string, made time.Time) (bool, error) {
		if !due[sum] || !made.Before(before) {
			return false, nil
		}
		if !unused[sum] {
			return true, nil
		}
		return s.RemoveOld(sum, before)
	})
}
