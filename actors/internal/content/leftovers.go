package content

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// When a project does not fit on the disk, the files that did fit belong to no job. Uploads are normally recorded only
// under a quota, so a refusal records the tenant's recent ones. They can then be listed and deleted as unused.

const (
	maxRecent = 100_000          // uploads remembered for each tenant
	recentTTL = 10 * time.Minute // they are forgotten after this long without an upload
)

// recentUploads holds the sizes of uploads, by tenant and hash.
type recentUploads struct {
	mu    sync.Mutex
	sizes map[string]map[string]int64
	last  time.Time
}

// trackUpload notes the start of an upload. Pass its outcome through the returned function.
func (s *Service) trackUpload(ctx context.Context, hash string, size int64) (finish func(error) error) {
	r, tenant := &s.recent, cmp.Or(core.PrincipalFrom(ctx).Within(), jobs.DefaultTenant)
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.last) > recentTTL {
		r.sizes = make(map[string]map[string]int64)
	}
	if r.sizes[tenant] == nil || len(r.sizes[tenant]) == maxRecent {
		r.sizes[tenant] = make(map[string]int64)
	}
	r.sizes[tenant][hash], r.last = max(0, size), time.Now()
	return func(err error) error {
		var leftovers map[string]int64
		r.mu.Lock()
		if r.last = time.Now(); err != nil {
			delete(r.sizes[tenant], hash)
		}
		if entropy.ErrorCode(err) == entropy.CodeDiskFull {
			leftovers, r.sizes[tenant] = r.sizes[tenant], nil
		}
		r.mu.Unlock()
		if store, ok := s.cfg.Store.(disk.Store); ok {
			for hash, size := range leftovers {
				_ = store.NoteUpload(tenant, hash, size) // otherwise a later prune removes it
			}
		}
		return err
	}
}
