package api

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/compression"
)

// listArtifacts lists the artifacts of a job's result, or those left by an unsuccessful attempt.
func (s *Server) listArtifacts(w *response, r *http.Request) error {
	id, err := jobID(r)
	q := newQuery(r)
	which := entropy.ArtifactQuery{JobID: id, Attempt: int(q.number("attempt", 0, math.MaxInt32))}
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	j, err := s.conf.Service.Job(r.Context(), id)
	if err != nil {
		return err
	}
	artifacts, err := which.Select(j)
	if err := cmp.Or(j.CheckFiles(), err); err != nil {
		return err
	}
	list := service.ArtifactList{Artifacts: artifacts}
	if list.Artifacts == nil {
		list.Artifacts = []entropy.Artifact{}
	}
	return answer(w, http.StatusOK, list)
}

// archiveArtifacts sends many artifacts at once.
func (s *Server) archiveArtifacts(w *response, r *http.Request) error {
	id, err := jobID(r)
	q := newQuery(r)
	which := entropy.ArtifactQuery{JobID: id, Attempt: int(q.number("attempt", 0, math.MaxInt32)), Skip: int(q.number("skip", 0, math.MaxInt32)),
		Names: q.all("name"), Changes: q.flag("changes"), Offset: q.number("offset", 0, math.MaxInt64)}
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	archive, err := s.conf.Service.ArchiveArtifacts(r.Context(), which)
	if err != nil {
		return err
	}
	defer archive.Close()
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": string(id) + ".tar"}))
	return sendOut(w, r, archive, "application/x-tar")
}

// stageArtifacts receives many small artifacts from a worker in one request.
func (s *Server) stageArtifacts(w *response, r *http.Request) error {
	q := newQuery(r)
	job, a := entropy.JobID(q.text("job")), entropy.AssignmentID(r.PathValue("assignment"))
	if err := cmp.Or(q.err(), core.ValidateID("job", string(job)), core.ValidateID("assignment", string(a))); err != nil {
		return err
	}
	body, err := s.upload(w, r, service.MaxRequest)
	if err != nil {
		return err
	}
	missing, err := s.conf.Worker.StageArtifacts(r.Context(), job, a, body)
	if err == nil {
		_, err = io.Copy(io.Discard, body) // a signed body is verified only at EOF
	}
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, service.BlobList{SHA256: append([]string{}, missing...)})
}

// getArtifact sends one artifact.
func (s *Server) getArtifact(w *response, r *http.Request) error {
	id, err := jobID(r)
	if err := cmp.Or(err, noQuery(r)); err != nil {
		return err
	}
	name := r.PathValue("name")
	return sendFile(w, r, name, contentBinary[0], func() (io.ReadCloser, entropy.Artifact, error) {
		return s.conf.Service.OpenArtifact(r.Context(), id, name)
	})
}

// sendFile sends a job's file, or the requested ranges of it. It is always sent as an attachment, so that a
// browser never renders a job's output as a page of this site.
func sendFile(w *response, r *http.Request, name, kind string, open func() (io.ReadCloser, entropy.Artifact, error)) error {
	body, a, err := open()
	if err != nil {
		return err
	}
	content := &seekable{open: open, body: body, size: a.Size}
	defer content.Close()
	h := w.Header()
	h.Set("Content-Type", kind)
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": path.Base(name)}))
	h.Set("Etag", `"`+a.SHA256+`"`)
	h.Set("Cache-Control", "private, no-cache") // caches must revalidate, because the token may have been revoked
	http.ServeContent(w, r, "", time.Time{}, content)
	return nil
}

var contentBinary = []string{"application/octet-stream"}

// seekable makes an artifact's content an io.ReadSeeker: it skips forward by
// reading, and goes back by opening again.
type seekable struct {
	open func() (io.ReadCloser, entropy.Artifact, error)
	body io.ReadCloser
	size int64
	at   int64 // current offset of body
	want int64 // where the next Read begins
}

// Read reads from the current offset, first applying any pending Seek.
func (c *seekable) Read(p []byte) (int, error) {
	if c.want != c.at {
		if err := c.move(); err != nil {
			return 0, err
		}
	}
	n, err := c.body.Read(p)
	c.at += int64(n)
	c.want = c.at
	return n, err
}

func (c *seekable) move() error {
	if sk, ok := c.body.(io.Seeker); ok {
		at, err := sk.Seek(c.want, io.SeekStart)
		c.at = at
		return err
	}
	if c.want < c.at {
		body, _, err := c.open()
		if err != nil {
			return err
		}
		c.body.Close()
		c.body, c.at = body, 0
	}
	n, err := io.CopyN(io.Discard, c.body, c.want-c.at)
	c.at += n
	return err
}

// Seek sets the offset of the next Read.
func (c *seekable) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += c.want
	case io.SeekEnd:
		offset += c.size
	}
	if offset < 0 || offset > c.size {
		return 0, fmt.Errorf("seek to %d of %d bytes", offset, c.size)
	}
	c.want = offset
	return offset, nil
}

// Close closes the content.
func (c *seekable) Close() error { return c.body.Close() }

// checkHash returns an error unless sum is a SHA-256 in lower-case hex.
func checkHash(sum string) error {
	if b, err := hex.DecodeString(sum); err != nil || len(b) != 32 || strings.ToLower(sum) != sum {
		return entropy.Errorf(entropy.CodeInvalid, "%.80q is not a SHA-256 in lower-case hex", sum).WithHint("compute it with: sha256sum FILE")
	}
	return nil
}

// headBlob responds with 200 if an input is stored, and 404 otherwise.
func (s *Server) headBlob(w *response, r *http.Request) error {
	sum := r.PathValue("sha256")
	if err := cmp.Or(checkHash(sum), noQuery(r)); err != nil {
		return err
	}
	missing, err := s.conf.Service.HasBlobs(r.Context(), []string{sum})
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return entropy.Errorf(entropy.CodeNotFound, "blob %s is not stored", sum)
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

func (s *Server) putBlob(w *response, r *http.Request) error {
	sum := r.PathValue("sha256")
	if err := cmp.Or(checkHash(sum), noQuery(r)); err != nil {
		return err
	}
	size := uploadSize(r)
	if size < 0 {
		return &statusError{status: http.StatusLengthRequired, Err: entropy.Errorf(entropy.CodeInvalid, "the size of the blob is missing").
			WithHint("send Content-Length")}
	}
	body, err := s.upload(w, r, s.conf.MaxFile)
	if err != nil {
		return err
	}
	if err := body.keepAlive(func() error { return s.conf.Service.PutBlob(r.Context(), sum, size, body) }); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) missingBlobs(w *response, r *http.Request) error {
	var body service.BlobList
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	if err := checkBatch("sha256", len(body.SHA256)); err != nil {
		return err
	}
	for _, sum := range body.SHA256 {
		if err := checkHash(sum); err != nil {
			return err
		}
	}
	missing, err := s.conf.Service.HasBlobs(r.Context(), body.SHA256)
	if err != nil {
		return err
	}
	if missing == nil {
		missing = []string{}
	}
	return answer(w, http.StatusOK, service.BlobList{SHA256: missing})
}

// copyOut streams content of unknown size as the response body.
func copyOut(w *response, r *http.Request, content io.Reader) error {
	return sendOut(w, r, content, contentBinary[0])
}

// sendOut streams content, and compresses it for a client that asks for zstd alone. Others, such as browsers and
// proxies, get it as it is.
func sendOut(w *response, r *http.Request, content io.Reader, kind string) error {
	w.Header()["Content-Type"] = []string{kind}
	if r.Header.Get("Accept-Encoding") == compression.Encoding {
		w.Header()["Content-Encoding"], content = headerEncoding, compression.Encode(content)
	}
	w.WriteHeader(http.StatusOK)
	if _, err := io.Copy(w, content); err != nil {
		return fmt.Errorf("send content: %w", cmp.Or(context.Cause(r.Context()), err))
	}
	return nil
}
