package actors

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Content is stored once for all tenants, but a hash alone gives no access to it. A user may
// name only content that their tenant has uploaded in full, or that one of its jobs has.

// UploadStore is what a [Store] needs for resumable uploads and to keep tenants' content apart.
type UploadStore interface {
	// Resume continues a tenant's upload from an offset, and returns how many bytes have arrived.
	Resume(ctx context.Context, tenant, sha256 string, size, offset int64, r io.Reader) (int64, error)
	// NoteOwner records that a tenant has some content, and Owns looks that up.
	NoteOwner(tenant string, hashes ...string) error
	Owns(tenant, sha256 string) bool
}

var _ entropy.BlobResumer = (*System)(nil)

// confinedTenant returns the tenant whose content the caller is limited to, or "".
func (s *System) confinedTenant(ctx context.Context) (string, UploadStore) {
	store, ok := s.cfg.Store.(UploadStore)
	if !ok {
		return "", nil
	}
	return entropy.PrincipalFrom(ctx).Within(), store
}

// putOwned stores a blob. A tenant must send all of it once, even if it is stored already.
func (s *System) putOwned(ctx context.Context, hash string, size int64, r io.Reader) error {
	tenant, store := s.confinedTenant(ctx)
	if tenant == "" || store.Owns(tenant, hash) {
		return s.cfg.Store.Put(ctx, hash, size, r)
	}
	h := sha256.New()
	r = io.TeeReader(r, h)
	if err := s.cfg.Store.Put(ctx, hash, size, r); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, r); err != nil {
		return err
	}
	if got := hex.EncodeToString(h.Sum(nil)); got != hash {
		return entropy.Errorf(entropy.CodeInvalid, "the content's SHA-256 is %s, expected %s", got, hash).WithHint("upload it again")
	}
	return store.NoteOwner(tenant, hash)
}

// ResumeBlob implements entropy.BlobResumer.
func (s *System) ResumeBlob(ctx context.Context, hash string, size, offset int64, r io.Reader) (int64, error) {
	tenant, store := s.confinedTenant(ctx)
	if store == nil {
		return 0, entropy.Errorf(entropy.CodeNotFound, "this control plane cannot resume uploads")
	}
	if len(s.missingFor(ctx, []string{hash})) == 0 {
		return size, nil
	}
	done, err := s.chargeUpload(ctx, hash, size)
	defer done()
	if err != nil {
		return 0, err
	}
	arrived, err := store.Resume(ctx, tenant, hash, size, offset, r)
	if err == nil && arrived == size && tenant != "" {
		err = store.NoteOwner(tenant, hash)
	}
	return arrived, err
}

// missingFor returns the hashes that the caller has to upload before naming them.
func (s *System) missingFor(ctx context.Context, hashes []string) []string {
	tenant, store := s.confinedTenant(ctx)
	if tenant == "" {
		return s.cfg.Store.Missing(hashes)
	}
	return slices.DeleteFunc(slices.Clone(hashes), func(hash string) bool {
		return store.Owns(tenant, hash) && len(s.cfg.Store.Missing([]string{hash})) == 0
	})
}

// contentCheck checks the content that the specs of one call name.
type contentCheck struct {
	s       *System
	trees   map[string]bool  // that have passed
	tenants map[string]int64 // what the caller's tenant has in its jobs and schedules; nil until needed
}

func (s *System) newContentCheck() *contentCheck {
	return &contentCheck{s: s, trees: make(map[string]bool)}
}

// check returns an error unless the caller may use all content that a spec names.
func (c *contentCheck) check(ctx context.Context, spec *entropy.JobSpec) error {
	for _, in := range spec.Inputs {
		if !in.Dir {
			if err := c.checkBlob(ctx, in.SHA256, in.Path); err != nil {
				return err
			}
		}
	}
	for _, t := range spec.Trees() {
		if !c.trees[t.SHA256] {
			if err := c.checkTree(ctx, t); err != nil {
				return err
			}
			c.trees[t.SHA256] = true
		}
	}
	return nil
}

func (c *contentCheck) checkTree(ctx context.Context, t entropy.Tree) error {
	if err := c.checkBlob(ctx, t.SHA256, t.Path); err != nil {
		return err
	}
	blobs, err := c.s.treeBlobs(t.SHA256)
	for i := 0; i < len(blobs) && err == nil; i++ {
		err = c.checkBlob(ctx, blobs[i].SHA256, t.Path)
	}
	return err
}

func (c *contentCheck) checkBlob(ctx context.Context, hash, name string) error {
	if len(c.s.cfg.Store.Missing([]string{hash})) > 0 {
		return inputNotStored(name)
	}
	tenant, store := c.s.confinedTenant(ctx)
	if tenant == "" || store.Owns(tenant, hash) {
		return nil
	}
	// There is no record for artifacts, for what an operator uploaded, or after a restore.
	if c.tenants == nil && c.s.cfg.Disk != nil {
		count, err := c.s.measure(ctx, tenant, nil)
		if err != nil {
			return err
		}
		c.tenants = count.content
		for _, hash := range count.unused { // an upload is counted before it has arrived
			delete(c.tenants, hash)
		}
	}
	if _, ok := c.tenants[hash]; !ok {
		return inputNotStored(name)
	}
	return store.NoteOwner(tenant, hash)
}

// maxKnownBlobs bounds the blobs that knownTrees lists.
const maxKnownBlobs = 500_000

// knownTrees remembers the blobs of recently used trees.
type knownTrees struct {
	mu    sync.Mutex
	blobs map[string][]tree.Blob
	count int
}

// treeBlobs returns the blobs that a stored tree lists. CodeInvalid, CodeNotFound.
func (s *System) treeBlobs(hash string) ([]tree.Blob, error) {
	k := &s.treeCache
	k.mu.Lock()
	blobs, ok := k.blobs[hash]
	k.mu.Unlock()
	if ok {
		return blobs, nil
	}
	blobs, err := tree.StoredBlobs(s.cfg.Store, hash)
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.count += 1 + len(blobs); k.blobs == nil || k.count > maxKnownBlobs {
		k.blobs, k.count = make(map[string][]tree.Blob), 1+len(blobs)
	}
	k.blobs[hash] = blobs
	return blobs, nil
}

// inputHashes returns the hashes of all content that a spec names. A tree whose manifest is
// gone has no more than its own.
func (s *System) inputHashes(spec *entropy.JobSpec) []string {
	hashes := make([]string, 0, len(spec.Inputs))
	for i := range spec.Inputs {
		hashes = append(hashes, spec.Inputs[i].SHA256)
	}
	for _, t := range spec.Trees() {
		hashes = append(hashes, t.SHA256)
		blobs, _ := s.treeBlobs(t.SHA256)
		for _, b := range blobs {
			hashes = append(hashes, b.SHA256)
		}
	}
	return hashes
}
