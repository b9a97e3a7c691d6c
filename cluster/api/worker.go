package api

import (
	"bytes"
	"cmp"
	"math"
	"net/http"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// readWorker reads the body of a worker's call.
func readWorker(w *response, r *http.Request, limit int64, v any) error {
	return cmp.Or(noQuery(r), readJSON(w, r, limit, v))
}

// registerWorker registers a worker. The name and key come from the credential, and the body must match them.
func (s *Server) registerWorker(w *response, r *http.Request) error {
	var reg jobs.Registration
	if err := readFromAnyLevel(w, r, batchBody, &reg); err != nil {
		return err
	}
	p := core.PrincipalFrom(r.Context())
	if p.KeyHash == "" {
		return entropy.Errorf(entropy.CodeInvalid, "a join token alone does not identify the worker").
			WithHint("send the worker's own key in the header %s", service.HeaderWorkerKey)
	}
	if reg.KeyHash != p.KeyHash {
		return entropy.Errorf(entropy.CodeForbidden, "key_hash is not the hash of the key that was presented").
			WithHint("send the SHA-256, in hex, of the worker's own key")
	}
	if p.Role == core.RoleJoin && s.conf.Tokens != nil { // enforce the join token's limits
		who, err := s.joining(r, reg.Hostname)
		if err != nil {
			return err
		}
		if _, err := s.conf.Tokens.Join(r.Context(), who); err != nil {
			return err
		}
	}
	reply, err := s.conf.Worker.Register(r.Context(), reg)
	if err != nil {
		return err
	}
	s.conf.Auth.SetWorkerKey(reply.WorkerID, p.KeyHash)
	if public, ok := s.conf.Auth.SignedBy(r); ok {
		s.conf.Auth.BindWorkerKey(reply.WorkerID, p.KeyHash, public)
		if s.conf.Tokens != nil {
			if err := s.conf.Tokens.BindWorker(r.Context(), reply.WorkerID, public); err != nil {
				return err
			}
		}
	}
	return answer(w, http.StatusOK, withFlags(reply))
}

// clampWait limits d to the range from 0 to MaxWait.
func clampWait(d entropy.Duration) entropy.Duration {
	return max(0, min(d, entropy.Duration(service.MaxWait)))
}

func (s *Server) claim(w *response, r *http.Request) error {
	var body jobs.ClaimRequest
	if err := readWorker(w, r, smallBody, &body); err != nil {
		return err
	}
	if body.Want < 0 || body.Want > entropy.MaxBatch {
		return entropy.Errorf(entropy.CodeInvalid, "want is %d, which is out of range", body.Want).WithHint("request 0 to %d assignments", entropy.MaxBatch)
	}
	body.Wait = clampWait(body.Wait)
	reply, err := s.conf.Worker.Claim(r.Context(), body)
	return w.result(reply, err)
}

func (s *Server) ack(w *response, r *http.Request) error {
	var body jobs.AckRequest
	if err := readWorker(w, r, batchBody, &body); err != nil {
		return err
	}
	if err := checkBatch("items", len(body.Items)); err != nil {
		return err
	}
	if len(body.Ended) > len(body.Items) {
		return entropy.Errorf(entropy.CodeInvalid, "ended has %d entries for %d items", len(body.Ended), len(body.Items)).
			WithHint("name one ended assignment for each item")
	}
	results, err := s.conf.Worker.Ack(r.Context(), body)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, service.ItemResults{Results: results})
}

func (s *Server) refuse(w *response, r *http.Request) error {
	var body jobs.RefuseRequest
	if err := readWorker(w, r, 4*batchBody, &body); err != nil {
		return err
	}
	if err := checkBatch("items", len(body.Items)); err != nil {
		return err
	}
	results, err := s.conf.Worker.Refuse(r.Context(), body)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, service.ItemResults{Results: results})
}

func (s *Server) heartbeat(w *response, r *http.Request) error {
	var body jobs.Heartbeat
	if err := readFromAnyLevel(w, r, 4*batchBody, &body); err != nil {
		return err
	}
	if s.conf.Pair != nil {
		s.reach.noteHeartbeat(r)
	}
	reply, err := s.conf.Worker.Heartbeat(r.Context(), body)
	if err != nil {
		return err
	}
	if s.conf.Pair != nil {
		reply.Witness = s.conf.Pair.WitnessOrder(core.PrincipalFrom(r.Context()).Name)
	}
	return answer(w, http.StatusOK, reply)
}

func (s *Server) directives(w *response, r *http.Request) error {
	var body jobs.DirectivesRequest
	if err := readWorker(w, r, smallBody, &body); err != nil {
		return err
	}
	body.Wait = clampWait(body.Wait)
	return w.result(s.conf.Worker.Directives(r.Context(), body))
}

func (s *Server) complete(w *response, r *http.Request) error {
	var body jobs.CompleteRequest
	if err := readWorker(w, r, largeBody, &body); err != nil {
		return err
	}
	if err := checkBatch("items", len(body.Items)); err != nil {
		return err
	}
	for i := range body.Items {
		if n := len(body.Items[i].Result); n > jobs.MaxResult {
			return entropy.Errorf(entropy.CodeTooLarge, "items[%d].result has %d bytes, at most %d are allowed", i, n, jobs.MaxResult).
				WithHint("save large results as artifacts")
		}
	}
	replies, err := s.conf.Worker.Complete(r.Context(), body)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, service.CompletionReplies{Results: replies})
}

func (s *Server) leave(w *response, r *http.Request) error {
	var body jobs.LeaveRequest
	if err := readWorker(w, r, smallBody, &body); err != nil {
		return err
	}
	if err := s.conf.Worker.Leave(r.Context(), body); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// placement parses the job and offset parameters of an upload.
func placement(q *query) (entropy.JobID, int64) {
	job, offset := q.text("job"), q.number("offset", 0, math.MaxInt64)
	if err := core.ValidateID("job", job); err != nil {
		q.bad("%v", err)
	}
	return entropy.JobID(job), offset
}

func (s *Server) stageArtifact(w *response, r *http.Request) error {
	q := newQuery(r)
	u := jobs.ArtifactUpload{AssignmentID: entropy.AssignmentID(r.PathValue("assignment")), SHA256: r.PathValue("sha256")}
	u.JobID, u.Offset = placement(q)
	u.Size = q.number("size", 0, s.conf.MaxFile)
	u.Changes = q.number("changes", 0, 1<<60)
	if u.Offset > u.Size {
		q.bad("offset %d is past the size %d", u.Offset, u.Size)
	}
	if err := cmp.Or(q.err(), checkHash(u.SHA256), core.ValidateID("assignment", string(u.AssignmentID))); err != nil {
		return err
	}
	body, err := s.upload(w, r, u.Size-u.Offset)
	if err != nil {
		return err
	}
	staged, err := s.conf.Worker.StageArtifact(r.Context(), u, body)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, service.Stored{Size: staged})
}

func (s *Server) appendLog(w *response, r *http.Request) error {
	q := newQuery(r)
	u := jobs.LogUpload{AssignmentID: entropy.AssignmentID(r.PathValue("assignment")), Stream: r.PathValue("stream")}
	u.JobID, u.Offset = placement(q)
	u.Skip = q.flag("skip")
	if u.Stream != "stdout" && u.Stream != "stderr" {
		q.bad("unknown stream %.40q", u.Stream)
	}
	if err := cmp.Or(q.err(), core.ValidateID("assignment", string(u.AssignmentID))); err != nil {
		return err
	}
	body, err := s.upload(w, r, service.MaxLogPiece)
	if err != nil {
		return err
	}
	buf := new(bytes.Buffer) // not pooled: the service may keep the bytes
	if _, err := buf.ReadFrom(body); err != nil {
		return err
	}
	stored, err := s.conf.Worker.AppendLog(r.Context(), u, buf.Bytes())
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, service.Stored{Size: stored})
}

func (s *Server) openBlob(w *response, r *http.Request) error {
	q, sum := newQuery(r), r.PathValue("sha256")
	offset := q.number("offset", 0, s.conf.MaxFile)
	if err := cmp.Or(checkHash(sum), q.err()); err != nil {
		return err
	}
	content, err := s.conf.Worker.OpenBlob(r.Context(), sum, offset)
	if err != nil {
		return err
	}
	defer content.Close()
	w.rc.SetWriteDeadline(time.Now().Add(w.idle))
	return copyOut(w, r, content)
}
