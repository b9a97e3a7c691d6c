package api

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"io"
	"mime"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/pages"
)

const (
	maxExamined = 2000 // maximum number of failed members whose stderr is read per request
	maxExamples = 20   // maximum number of members listed per cause of failure
	errorTail   = 4096 // bytes read from the end of a member's stderr
	maxLastLine = 1024 // bytes kept of its last line
)

// array returns the array whose ID is in the request path, unless the query was invalid.
func (s *Server) array(w *response, r *http.Request, queryErr error) (*entropy.Job, error) {
	id, err := jobID(r)
	if err := cmp.Or(err, queryErr); err != nil {
		return nil, err
	}
	j := w.job // each lookup of an array counts its members
	if j == nil {
		j, err = s.conf.Service.Job(r.Context(), id)
	}
	if err == nil && j.Array == nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "job %s is not an array", id).WithHint("use the ID of an array")
	}
	return j, err
}

// numbers matches UUIDs and hex and decimal numbers, which often differ between the error messages of members that fail
// for the same reason. For example, the path of an attempt's directory contains a UUID.
var numbers = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|0x[0-9a-fA-F]+|[0-9]+`)

// arrayFailures groups the failed members of an array by cause.
func (s *Server) arrayFailures(w *response, r *http.Request) error {
	array, err := s.array(w, r, noQuery(r))
	if err != nil {
		return err
	}
	out, place := service.ArrayFailures{Causes: []service.FailureCause{}}, map[string]int{}
	err = s.eachFailure(r.Context(), array, func(j *entropy.Job) (bool, error) {
		line, err := s.lastError(r.Context(), j)
		key := fmt.Sprintf("%s %d %s %s", j.Reason, *cmp.Or(j.ExitCode, new(0)), j.Signal, numbers.ReplaceAllString(cmp.Or(line, j.Message), "0"))
		if _, ok := place[key]; !ok {
			place[key], out.Causes = len(out.Causes), append(out.Causes, service.FailureCause{})
		}
		c := &out.Causes[place[key]]
		c.Count, c.Message, c.LastLine = c.Count+1, cmp.Or(j.Message, string(j.Reason)), line
		c.Members = append([]entropy.JobID{j.ID}, c.Members[:min(len(c.Members), maxExamples-1)]...)
		out.Examined++
		return out.Examined < maxExamined, err
	})
	if err != nil {
		return err
	}
	out.Failed = max(array.Array.States[entropy.Failed], out.Examined)
	slices.SortStableFunc(out.Causes, func(a, b service.FailureCause) int { return cmp.Compare(b.Count, a.Count) })
	return answer(w, http.StatusOK, out)
}

// eachFailure calls f for the failed members of an array, and then for those that are held after a failed attempt.
func (s *Server) eachFailure(ctx context.Context, array *entropy.Job, f func(*entropy.Job) (more bool, err error)) error {
	fold := array.Array.MaxFailures == 0 // otherwise a member that never started may have failed
	waiting := []entropy.State{entropy.Pending, entropy.Retrying}
	for _, filter := range []entropy.JobFilter{{States: []entropy.State{entropy.Failed}}, {States: waiting, Held: true, Fold: fold}} {
		filter.OmitEnv, filter.Array, filter.Tenant = true, array.ID, array.TenantName()
		for j, err := range pages.Jobs(ctx, s.conf.Service.Jobs, filter) {
			if err != nil {
				return err
			}
			if last := j.LastAttempt(); filter.Held && j.Reason == "" {
				if last == nil || last.End != jobs.EndFailed {
					continue
				}
				j = new(*j)
				j.Reason, j.ExitCode, j.Signal, j.Message = last.Reason, last.ExitCode, last.Signal, last.Message
			}
			if more, err := f(j); err != nil || !more {
				return err
			}
		}
	}
	return nil
}

// trailingNotes matches the notes that Entropy appends to a job's stderr. The first may follow an unterminated line.
var trailingNotes = regexp.MustCompile(`(\[entropy: .*\]\s*)+$`)

// lastError returns the last line that a job's program wrote to stderr, or "".
func (s *Server) lastError(ctx context.Context, j *entropy.Job) (string, error) {
	if j.StartedAt == nil {
		return "", nil
	}
	chunk, err := s.conf.Service.Log(ctx, entropy.LogQuery{JobID: j.ID, Stream: "stderr", Offset: -errorTail, Limit: errorTail})
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return "", nil
	}
	text := strings.TrimSpace(trailingNotes.ReplaceAllString(string(chunk.Data), ""))
	text = strings.ToValidUTF8(text[max(0, len(text)-maxLastLine):], "")
	return text[strings.LastIndexAny(text, "\r\n")+1:], err
}

// missingFile is the name of the file that lists the results missing from an array's archive. No member's directory can
// have this name.
const missingFile = "MISSING.txt"

// archiveArray sends the results of all members of an array, each in a directory named by its index.
func (s *Server) archiveArray(w *response, r *http.Request) error {
	array, err := s.array(w, r, noQuery(r))
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/x-tar")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": string(array.ID) + ".tar"}))
	w.WriteHeader(http.StatusOK)
	out, succeeded := tar.NewWriter(w), 0
	var missing strings.Builder
	members := entropy.JobFilter{OmitEnv: true, Array: array.ID, Tenant: array.TenantName(), States: []entropy.State{entropy.Succeeded}}
	add := func(j *entropy.Job) (bool, error) {
		succeeded++
		return true, s.archiveMember(r.Context(), out, j, &missing)
	}
	if err := s.eachJob(r.Context(), members, add); err != nil {
		return err
	}
	if n := array.Array.Count - succeeded; n > 0 {
		fmt.Fprintf(&missing, "%d of %d members have not succeeded, and have no results here\n", n, array.Array.Count)
	}
	if missing.Len() > 0 {
		h := &tar.Header{Name: missingFile, Size: int64(missing.Len()), Mode: 0o644, ModTime: s.conf.Now()}
		if err := addFile(out, h, strings.NewReader(missing.String())); err != nil {
			return err
		}
	}
	return out.Close()
}

// archiveMember adds one array member's result files to the archive. It writes the names of files that are no longer
// stored to the "missing" argument.
func (s *Server) archiveMember(ctx context.Context, out *tar.Writer, j *entropy.Job, missing *strings.Builder) error {
	for _, a := range j.Artifacts {
		name := fmt.Sprintf("%d/%s", j.Spec.Array.Index, a.Name)
		content, _, err := s.conf.Service.OpenArtifact(ctx, j.ID, a.Name)
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			fmt.Fprintf(missing, "%s: %s\n", name, entropy.AsError(err).Message)
			continue
		}
		if err != nil {
			return err
		}
		err = addFile(out, &tar.Header{Name: name, Size: a.Size, Mode: int64(a.Perm()), ModTime: *cmp.Or(j.FinishedAt, &j.CreatedAt)}, content)
		if err := cmp.Or(err, content.Close()); err != nil {
			return err
		}
	}
	return nil
}

func addFile(out *tar.Writer, h *tar.Header, content io.Reader) error {
	h.Typeflag, h.ModTime = tar.TypeReg, h.ModTime.Truncate(time.Second)
	if err := out.WriteHeader(h); err != nil {
		return err
	}
	_, err := io.Copy(out, content)
	return err
}
