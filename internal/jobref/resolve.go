package jobref

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// Source reads the jobs that one caller may see, as [entropy.Client] does. Its Job method expands a shortened ID.
type Source interface {
	reruns.Source
	NamedActor(ctx context.Context, tenant string, name jobs.ActorName) (*entropy.Job, error)
	Session(ctx context.Context) (core.SessionInfo, error)
}

// Resolver resolves references for one caller.
type Resolver struct {
	Source Source
	Self   entropy.JobID    // the job in which the caller runs, or ""
	Now    func() time.Time // for the ages of the jobs that share a name
}

// Resolve returns the ID of the job or array that ref means, and the job too if it had to read it. An ambiguous
// reference yields a CodeConflict error. The job may not exist: if nothing matches and ref could be an ID, it is the result.
func (r Resolver) Resolve(ctx context.Context, ref jobs.Ref) (jobs.Resolved, error) {
	l := &lookup{Resolver: r, unique: ref.Unique}
	id, err := l.resolve(ctx, ref.Text)
	if err == nil {
		id, err = l.latestRun(ctx, ref.Text, id)
	}
	if err != nil {
		return jobs.Resolved{}, err
	}
	if l.byID != nil && l.byID.ID != id {
		l.byID = nil
	}
	return jobs.Resolved{ID: id, Job: l.byID, Note: l.note}, nil
}

// lookup is the state of resolving one reference.
type lookup struct {
	Resolver
	unique bool         // see [jobs.Ref]
	byID   *entropy.Job // the job that the reference selects as an ID or a shortened ID
	note   string
}

func (l *lookup) resolve(ctx context.Context, ref string) (entropy.JobID, error) {
	id, invalid := entropy.JobID(ref), core.ValidateID("job ID", ref)
	if ref == "" || IsGenerated(ref) {
		return id, invalid
	}
	var ambiguous error
	if invalid == nil {
		switch j, err := l.Source.Job(ctx, id); {
		case err == nil:
			l.byID = j
		case entropy.ErrorCode(err) == entropy.CodeConflict:
			ambiguous = err
		case entropy.ErrorCode(err) != entropy.CodeNotFound:
			return "", err
		}
	}
	numbered, err := l.jobByNumber(ctx, ref)
	switch {
	case l.byID != nil && l.byID.ID == id:
		if numbered != "" && numbered != id {
			l.note = fmt.Sprintf("warning: %s is both a job ID and a job number; using the ID (for the number, write '#%s')", ref, ref)
		}
		return id, nil
	case err != nil || numbered != "":
		return numbered, err
	case l.byID != nil:
		return l.byID.ID, nil
	case ambiguous != nil:
		return "", ambiguous
	case invalid != nil && IsNumber(ref):
		return "", entropy.Errorf(entropy.CodeNotFound, "job %s not found", ref).WithHint("list jobs and their numbers: entropy jobs")
	}
	if named, err := l.resolveName(ctx, ref); err != nil || named != "" {
		return named, err
	}
	if _, ok := ParseActor(ref); ok {
		return "", entropy.Errorf(entropy.CodeNotFound, "no job or actor is named %q", ref)
	}
	return id, invalid
}

// resolveName returns the actor, job or array member that has the name, or "".
func (l *lookup) resolveName(ctx context.Context, name string) (entropy.JobID, error) {
	if actor, err := ActorByName(ctx, l.Source, name); err != nil || actor != "" {
		return actor, err
	}
	arrayName := ArrayName(name)
	if named, err := l.jobByName(ctx, name); err != nil || named != "" || arrayName == "" {
		return named, err
	}
	array, err := l.jobByName(ctx, arrayName)
	if err != nil || array == "" {
		return "", err
	}
	return array + entropy.JobID(name[len(arrayName):]), nil
}

// jobByNumber interprets ref as a job number and returns that job's ID, or "" if there is no such job.
func (l *lookup) jobByNumber(ctx context.Context, ref string) (entropy.JobID, error) {
	m := jobNumber().FindStringSubmatch(ref)
	if m == nil {
		return "", nil
	}
	n, err := strconv.ParseUint(m[1], 10, 63)
	if err != nil {
		return "", nil //nolint:nilerr // too large to be a job number
	}
	page, err := l.Source.Jobs(ctx, entropy.JobFilter{OmitEnv: true, Number: n, Limit: 1})
	if err != nil {
		return "", err
	}
	for _, j := range page.Jobs {
		switch {
		case j.Number != n:
		case m[2] == "":
			return j.ID, nil
		case j.Array != nil:
			return j.ID + entropy.JobID("."+m[2]), nil
		}
	}
	return "", nil
}

// ParseActor splits KIND/NAME at its first slash. A job's name can have the same form.
func ParseActor(ref string) (_ jobs.ActorName, ok bool) {
	kind, name, _ := strings.Cut(ref, "/")
	return jobs.ActorName{Kind: kind, Name: name}, name != "" && core.ValidateID("kind", kind) == nil
}

// ActorByName returns the newest job of the actor KIND/NAME in the caller's tenant, or "" if there is none.
func ActorByName(ctx context.Context, s Source, ref string) (entropy.JobID, error) {
	name, ok := ParseActor(ref)
	if !ok {
		return "", nil
	}
	switch j, err := s.NamedActor(ctx, "", name); {
	case err == nil:
		return j.ID, nil
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		return "", nil
	default:
		return "", err
	}
}
