package content

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Content is stored once for all tenants, but a hash alone gives no access to it. A user may refer only to content that
// their tenant has uploaded in full, that one of its jobs has, or that the user has downloaded.

// confinedTenant returns the tenant whose content the caller is limited to, or "".
func (s *Service) confinedTenant(ctx context.Context) string {
	return core.PrincipalFrom(ctx).Within()
}

// downloaderOf returns the owner under which the caller's downloads are recorded. That is not the tenant, whose other
// users may not read a job's changes.
func downloaderOf(ctx context.Context) string {
	who := core.PrincipalFrom(ctx)
	return "downloads-" + tree.Sum(fmt.Append(nil, who.String(), " ", who.Within(), " ", who.Since.UnixNano()))[:32]
}

// noteDownload records that a user has some blobs, so that their next job need not upload them. It skips small ones.
func (s *Service) noteDownload(ctx context.Context, blobs ...entropy.Artifact) {
	if s.confinedTenant(ctx) == "" || core.PrincipalFrom(ctx).Role == core.RoleJob {
		return
	}
	for _, b := range blobs {
		if b.Size >= tree.MinReused {
			_ = s.cfg.Store.NoteOwner(downloaderOf(ctx), b.SHA256) // without the record, the user uploads the blob
		}
	}
}

// putOwned stores a blob, and records that the caller's tenant may use it. To prove that it has the content, each
// tenant must send all of it once, even if the blob is already stored.
func (s *Service) putOwned(ctx context.Context, hash string, size int64, r io.Reader) error {
	tenant, store := s.confinedTenant(ctx), s.cfg.Store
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

// ResumeBlob implements entropy.Service.
func (s *Service) ResumeBlob(ctx context.Context, hash string, size, offset int64, r io.Reader) (int64, error) {
	tenant, store := s.confinedTenant(ctx), s.cfg.Store
	if len(s.missingFor(ctx, []string{hash})) == 0 {
		return size, nil
	}
	done, err := s.cfg.Disk.ChargeUpload(ctx, hash, size)
	defer done()
	if err != nil {
		return 0, err
	}
	finish := s.trackUpload(ctx, hash, size)
	arrived, err := store.Resume(ctx, tenant, hash, size, offset, r)
	if err == nil && arrived == size && tenant != "" {
		err = store.NoteOwner(tenant, hash)
	}
	return arrived, finish(err)
}

// missingFor returns the hashes that the caller has to upload before referring to them.
func (s *Service) missingFor(ctx context.Context, hashes []string) []string {
	tenant, store := s.confinedTenant(ctx), s.cfg.Store
	if tenant == "" {
		return s.cfg.Store.Missing(hashes)
	}
	downloader := downloaderOf(ctx)
	return slices.DeleteFunc(slices.Clone(hashes), func(hash string) bool {
		return (store.Owns(tenant, hash) || store.Owns(downloader, hash)) && len(s.cfg.Store.Missing([]string{hash})) == 0
	})
}

// Checker checks access to the content that the specs of one call refer to.
type Checker struct {
	s      *Service
	tenant string                 // the tenant to which the two caches below apply
	trees  map[string]bool        // trees that have passed the check
	used   func(hash string) bool // reports whether the tenant's jobs or schedules use content; nil until needed
}

// NewChecker returns a checker for one call.
func (s Manager) NewChecker() *Checker {
	return &Checker{s: s.Service, trees: make(map[string]bool)}
}

// Check returns an error unless the caller may use all content that a spec refers to.
func (c *Checker) Check(ctx context.Context, spec *entropy.JobSpec) error {
	if tenant := c.s.confinedTenant(ctx); tenant != c.tenant { // one call may retry jobs of several tenants
		c.tenant, c.used = tenant, nil
		clear(c.trees)
	}
	for _, in := range spec.Inputs {
		if !in.Dir {
			if err := c.checkBlob(ctx, in.SHA256, in.Path); err != nil {
				return err
			}
		}
	}
	for _, t := range spec.Trees() {
		if !c.trees[t.SHA256+t.Times] {
			if err := c.checkTree(ctx, t); entropy.ErrorCode(err) == entropy.CodeInvalid && isHereProject(spec, t) {
				return directoryNotStored(spec)
			} else if err != nil {
				return err
			}
			c.trees[t.SHA256+t.Times] = true
		}
	}
	return nil
}

// isHereProject reports whether a tree is the directory that a --here job ships.
func isHereProject(spec *entropy.JobSpec, t entropy.Tree) bool {
	return shipped.IsHere(spec) && t.SHA256 == spec.Project.SHA256
}

// directoryNotStored returns the error for a retry or a clone of a --here job whose project was released or deleted.
func directoryNotStored(spec *entropy.JobSpec) error {
	if spec.RetryOf == "" {
		return entropy.Errorf(entropy.CodeInvalid, "the directory that the job shipped is no longer stored").
			WithHint("to ship the directory as it is now, run the command there with --here")
	}
	return entropy.Errorf(entropy.CodeInvalid, "the directory that job %s shipped is no longer stored", spec.RetryOf).
		WithHint("to ship the directory as it is now, run there: entropy retry %s --here", spec.RetryOf)
}

func (c *Checker) checkTree(ctx context.Context, t entropy.Tree) error {
	if err := c.checkBlob(ctx, t.SHA256, t.Path); err != nil {
		return err
	}
	blobs, err := c.s.cfg.Trees.treeBlobs(t.SHA256)
	if err == nil && t.Times != "" {
		err = c.checkBlob(ctx, t.Times, t.Path)
	}
	for i := 0; i < len(blobs) && err == nil; i++ {
		err = c.checkBlob(ctx, blobs[i].SHA256, t.Path)
	}
	return err
}

func (c *Checker) checkBlob(ctx context.Context, hash, name string) error {
	if len(c.s.cfg.Store.Missing([]string{hash})) > 0 {
		return inputNotStored(name)
	}
	tenant, store := c.s.confinedTenant(ctx), c.s.cfg.Store
	if tenant == "" || store.Owns(tenant, hash) {
		return nil
	}
	if store.Owns(downloaderOf(ctx), hash) {
		return store.NoteOwner(tenant, hash) // as if the user had uploaded it
	}
	// Also accept content that the tenant's jobs or schedules already use. The store records no owner for artifacts or
	// an operator's uploads, and a restore loses the records.
	if c.used == nil {
		var err error
		if c.used, err = c.s.cfg.Disk.UsedContent(ctx, tenant); err != nil {
			return err
		}
	}
	if !c.used(hash) {
		return inputNotStored(name)
	}
	return store.NoteOwner(tenant, hash)
}

func inputNotStored(path string) error {
	return entropy.Errorf(entropy.CodeInvalid, "input %q has not been uploaded, or was deleted", path).
		WithHint("submit the job with --input, or upload the content with PUT /v1/blobs/{sha256} first")
}

// PutBlob implements entropy.Service.
func (s *Service) PutBlob(ctx context.Context, hash string, size int64, r io.Reader) error {
	done, err := s.cfg.Disk.ChargeUpload(ctx, hash, size)
	defer done()
	if err != nil {
		return err
	}
	finish := s.trackUpload(ctx, hash, size)
	return finish(s.putOwned(ctx, hash, size, r))
}

// HasBlobs implements entropy.Service.
func (s *Service) HasBlobs(ctx context.Context, hashes []string) ([]string, error) {
	for _, h := range hashes {
		if !core.ValidSHA256(h) {
			return nil, entropy.Errorf(entropy.CodeInvalid, "%q is not a SHA-256 in lower-case hex", h)
		}
	}
	return s.missingFor(ctx, hashes), nil
}

// OpenBlob implements service.WorkerService.
func (s *Service) OpenBlob(_ context.Context, hash string, offset int64) (io.ReadCloser, error) {
	r, _, err := s.cfg.Store.Open(hash)
	if err != nil {
		return nil, err
	}
	if _, err := r.Seek(offset, io.SeekStart); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}
