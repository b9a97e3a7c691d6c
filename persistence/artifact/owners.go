package artifact

import (
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// ownerDir holds an empty marker file, owner/<tenant>/<sha256>, which records that the tenant has proved that it
// possesses the blob's content. The markers are not synced: if one is lost, the tenant uploads the content again.
const ownerDir = "owner"

// NoteOwner records that a tenant has the content with these hashes.
func (s *Store) NoteOwner(tenant string, hashes ...string) error {
	for _, sum := range hashes {
		if err := s.checkContent(sum, -1); err != nil {
			return err
		}
	}
	if err := core.ValidateID("tenant", tenant); err != nil {
		return err
	}
	return s.mark(s.path(ownerDir, tenant), hashes...)
}

// Owns reports whether [Store.NoteOwner] has recorded the tenant as an owner of the blob.
func (s *Store) Owns(tenant, sum string) bool {
	return core.ValidateID("tenant", tenant) == nil && core.ValidSHA256(sum) && exists(s.path(ownerDir, tenant, sum))
}

// dropOwners removes the owner markers that predate the given time and whose blob is no longer stored.
func (s *Store) dropOwners(before time.Time) error {
	return s.eachMark(s.path(ownerDir), func(tenant string, _ time.Time) (bool, error) {
		return false, s.eachMark(s.path(ownerDir, tenant), func(sum string, made time.Time) (bool, error) {
			_, stored := s.Size(sum)
			return !stored && made.Before(before), nil
		})
	})
}
