package jobs

import (
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// DeleteFiles records the deletion of a finished job's files.
type DeleteFiles struct{ Principal string }

func (c DeleteFiles) decide(j *Job, now time.Time) (Decision, error) {
	switch {
	case j.State == "":
		return Decision{}, core.Errorf(core.CodeNotFound, "job %s not found", j.ID)
	case !j.State.Terminal():
		return Decision{}, core.Errorf(core.CodeConflict, "job %s is %s; only the files of a finished job can be deleted", j.ID, j.State)
	case j.FilesDeletedAt != nil:
		return Decision{Repeat: true}, nil
	}
	return one(JobFilesDeleted, now, JobAttrs{Principal: c.Principal}), nil
}

// ShareFiles opens a finished job's changes and project to its tenant, or makes them private again.
type ShareFiles struct {
	Shared    bool
	Principal string
}

func (c ShareFiles) decide(j *Job, now time.Time) (Decision, error) {
	switch {
	case j.State == "":
		return Decision{}, core.Errorf(core.CodeNotFound, "job %s not found", j.ID)
	case j.Shared == c.Shared:
		return Decision{Repeat: true}, nil
	case !j.State.Terminal():
		return Decision{}, core.Errorf(core.CodeConflict, "job %s is %s; only the files of a finished job can be shared", j.ID, j.State)
	case c.Shared:
		return one(JobShared, now, JobAttrs{Principal: c.Principal}), nil
	}
	return one(JobUnshared, now, JobAttrs{Principal: c.Principal}), nil
}

// applyFiles applies the event of a [DeleteFiles] or a [ShareFiles].
func (j *Job) applyFiles(e *JobEvent) {
	if e.Type == JobFilesDeleted {
		j.FilesDeletedAt, j.Checkpoints = e.at(), nil
	} else {
		j.Shared = e.Type == JobShared
	}
}

// CheckFiles returns CodeNotFound if the job's files were deleted.
func (j *Job) CheckFiles() error {
	if j.FilesDeletedAt == nil {
		return nil
	}
	return core.Errorf(core.CodeNotFound, "the files and output of job %s were deleted at %s", j.ID, plain.Stamp(*j.FilesDeletedAt)).
		WithHint("submit the job again, or restore an older backup into another directory")
}

// AllArtifacts returns the artifacts of the job's result and of its other attempts.
func (j *Job) AllArtifacts() (all []Artifact) {
	all = append(all, j.Artifacts...)
	for i := range j.Attempts {
		all = append(all, j.Attempts[i].Artifacts...)
	}
	return all
}
