package turns

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/changes"
)

// endOfFinished returns the end of a finished child job, with its result or its error. A handler has put that value into
// the job, and a command into an artifact.
func (s *Service) endOfFinished(j *entropy.Job) (*jobs.ChildEnd, error) {
	end := &jobs.ChildEnd{ID: j.ID, State: j.State, Message: j.Message}
	if j.State == entropy.Failed && j.Message == "" && j.ExitCode != nil {
		end.Message = fmt.Sprint("exit code ", *j.ExitCode)
	}
	value, err := s.valueOf(j)
	switch {
	case err != nil && !refused(err):
		return nil, err
	case j.State == entropy.Succeeded && err != nil:
		end.State, end.Message = entropy.Failed, entropy.AsError(err).Message
	case j.State == entropy.Succeeded:
		end.Result = value
	case j.State == entropy.Failed:
		var e struct{ Message string }
		if json.Unmarshal(value, &e) == nil {
			end.Error = value
		}
		if j.Spec.Handler == "" {
			end.Message = cmp.Or(e.Message, end.Message)
		}
	}
	return end, nil
}

func (s *Service) valueOf(j *entropy.Job) (json.RawMessage, error) {
	files := j.Artifacts
	if t := j.LastAttempt(); j.State == entropy.Failed && t != nil {
		files = t.Artifacts
	}
	i := slices.IndexFunc(files, func(a entropy.Artifact) bool { return a.Name == changes.ChildResult })
	if i < 0 || j.Spec.Handler != "" {
		return j.Result, nil
	}
	r, err := s.cfg.OpenContent(files[i].SHA256)
	if errors.Is(err, fs.ErrNotExist) || entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil, entropy.Errorf(entropy.CodeNotFound, "its result was deleted")
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	text, err := io.ReadAll(io.LimitReader(r, jobs.MaxResult+1))
	if err != nil {
		return nil, err
	}
	value, err := jobs.CompactMail(text)
	if err != nil || len(text) > jobs.MaxResult {
		return nil, entropy.Errorf(entropy.CodeInvalid, "its %s is not one JSON value of at most %d bytes", changes.ChildResult, jobs.MaxResult)
	}
	return value, nil
}
