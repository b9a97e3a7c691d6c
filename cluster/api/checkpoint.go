package api

import (
	"cmp"
	"net/http"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// offerCheckpoint tells a worker whether a checkpoint would be accepted. A worker also uses it to report that a
// checkpoint could not be saved.
func (s *Server) offerCheckpoint(w *response, r *http.Request) error {
	var body jobs.CheckpointOffer
	if err := readWorker(w, r, smallBody, &body); err != nil {
		return err
	}
	if err := s.conf.Worker.OfferCheckpoint(r.Context(), body); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// commitCheckpoint records an uploaded checkpoint as its job's latest.
func (s *Server) commitCheckpoint(w *response, r *http.Request) error {
	var body jobs.CheckpointCommit
	if err := readWorker(w, r, smallBody, &body); err != nil {
		return err
	}
	err := checkHash(body.Manifest.SHA256)
	if body.Asks() {
		err = cmp.Or(core.ValidateID("job", string(body.JobID)), core.ValidateID("assignment", string(body.AssignmentID)))
	}
	if err != nil {
		return err
	}
	return w.result(s.conf.Worker.CommitCheckpoint(r.Context(), body))
}

// checkpointPart parses the job, assignment and hash that identify a checkpoint part.
func checkpointPart(r *http.Request) (u jobs.CheckpointUpload, err error) {
	q := newQuery(r)
	job := q.text("job")
	u.JobID, u.AssignmentID, u.SHA256 = entropy.JobID(job), entropy.AssignmentID(r.PathValue("assignment")), r.PathValue("sha256")
	return u, cmp.Or(q.err(), core.ValidateID("job", job), core.ValidateID("assignment", string(u.AssignmentID)), checkHash(u.SHA256))
}

// putCheckpointPart stores one part. If the part is already stored, it responds without reading the body, so a
// client that waits for 100 Continue need not send it.
func (s *Server) putCheckpointPart(w *response, r *http.Request) error {
	u, err := checkpointPart(r)
	if err != nil {
		return err
	}
	if u.Size = uploadSize(r); u.Size < 0 {
		return &statusError{status: http.StatusLengthRequired, Err: entropy.Errorf(entropy.CodeInvalid, "the size of the checkpoint part is missing").
			WithHint("send Content-Length")}
	}
	body, err := s.upload(w, r, jobs.MaxCheckpointManifest)
	if err != nil {
		return err
	}
	if err := body.keepAlive(func() error { return s.conf.Worker.PutCheckpointPart(r.Context(), u, body) }); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) openCheckpointPart(w *response, r *http.Request) error {
	u, err := checkpointPart(r)
	if err != nil {
		return err
	}
	content, err := s.conf.Worker.OpenCheckpointPart(r.Context(), u.JobID, u.AssignmentID, u.SHA256)
	if err != nil {
		return err
	}
	defer content.Close()
	w.rc.SetWriteDeadline(time.Now().Add(w.idle))
	return copyOut(w, r, content)
}

// archiveCheckpoint sends one checkpoint of a job as a tar archive.
func (s *Server) archiveCheckpoint(w *response, r *http.Request) error {
	id, err := jobID(r)
	if err := cmp.Or(err, noQuery(r), checkHash(r.PathValue("sha256"))); err != nil {
		return err
	}
	archive, err := s.conf.Service.ArchiveCheckpoint(r.Context(), id, r.PathValue("sha256"))
	if err != nil {
		return err
	}
	defer archive.Close()
	return sendOut(w, r, archive, "application/x-tar")
}
