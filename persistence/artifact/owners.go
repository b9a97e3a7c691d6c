package artifact

import (
	"time"

	"github.com/entropy-fabric/entropy"
)

// ownerDir has an empty file, owner/<tenant>/<sha256>, for content that a tenant has shown to
// have. They are not flushed: without one the tenant uploads the content again.
const ownerDir = "owner"

// NoteOwner records that a tenant has the content with these hashes.
func (s *Store) NoteOwner(tenant string, hashes ...string) error {
	for _, sum := range hashes {
		if err := s.checkContent(sum, -1); err != nil {
			return err
		}
	}
	if err := entropy.ValidateID("tenant", tenant); err != nil {
		return err
	}
	return s.mark(s.path(ownerDir, tenant), hashes...)
}

// Owns reports whether [Store.NoteOwner] has recorded a tenant for some content.
func (s *Store) Owns(tenant, sum string) bool {
	return entropy.ValidateID("tenant", tenant) == nil && entropy.ValidSHA256(sum) && exists(s.path(ownerDir, tenant, sum))
}

// dropOwners removes the records from before a time of content that is no longer stored.
func (s *Store) dropOwners(before time.Time) error {
	return s.eachMark(s.path(ownerDir), func(tenant string, _ time.Time) (bool, error) {
		return false, s.eachMark(s.path(ownerDir, tenant), func(sum string, made time.Time) (bool, error) {
			_, stored := s.Size(sum)
			return !stored && made.Before(before), nil
		})
	})
}
