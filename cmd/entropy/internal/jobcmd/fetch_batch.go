package jobcmd

import (
	"context"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// FetchBatch downloads the files of a job, or of an array's members, into one directory.
func FetchBatch(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job, dir string) error {
	all, err := listFiles(ctx, a, service, j, attemptFlags{})
	if err != nil {
		return err
	}
	var wanted []jobFiles
	taken := map[string]string{} // by name, the hash of what the directory will have
	inherited := sync.OnceValue(func() map[version]bool { return inheritedVersions(ctx, a, service, j) })
	for _, l := range all {
		for _, note := range l.notes {
			a.Notef("job %s: %s", l.ref, cli.Printable(note))
		}
		own, aside := l, l
		own.folder, aside.folder, own.files, aside.files = "", "slurm-"+l.ref+".files", nil, nil
		for _, file := range l.files {
			sum, known := taken[file.Name]
			if !known {
				sum = localVersion(ctx, dir, &file, l.files)
			}
			if !known && sum != "" && sum != file.SHA256 && inherited()[version{file.Name, sum}] {
				sum = ""
			}
			switch taken[file.Name] = sum; sum {
			case "":
				own.files, taken[file.Name] = append(own.files, file), file.SHA256
			case file.SHA256:
			default:
				aside.files = append(aside.files, file)
			}
		}
		own.chosen, aside.chosen = len(own.files) < len(l.files), true
		if wanted = append(wanted, own, aside); len(aside.files) > 0 {
			a.Notef("warning: %s of job %s, such as %s, would overwrite files that the job did not get; they are in %s",
				human.Count(len(aside.files), "file"), l.ref, cli.Printable(aside.files[0].Name), cli.Printable(filepath.Join(dir, aside.folder)))
		}
	}
	if last := j.LastAttempt(); j.State == entropy.Failed && j.Reason == entropy.ReasonLost && last != nil {
		a.Notef("warning: the files of job %s were lost with its worker %s", cli.JobRef(j), last.WorkerID)
	} else if last != nil && last.StartedAt != nil && j.Spec.Batch.Copy && j.Array == nil && len(all[0].files) == 0 {
		a.Notef("warning: job %s left no files; entropy job %[1]s shows how it ended", cli.JobRef(j))
	}
	return fetch(ctx, a, service, dir, wanted)
}

// localVersion returns the hash of a local file that is to stay, or "" if the job's file may take
// its place: there is none, or it is the one that was shipped. All are the job's files.
func localVersion(ctx context.Context, dir string, file *entropy.Artifact, all []entropy.Artifact) string {
	const other = "other"
	local := filepath.Join(dir, filepath.FromSlash(file.Name))
	info, err := os.Stat(local)
	switch {
	case err != nil:
		return ""
	case !info.Mode().IsRegular():
		return other
	}
	if target, err := os.Readlink(local); err == nil { // the job's link came back as a copy of its target
		name := path.Join(path.Dir(file.Name), filepath.ToSlash(target))
		if slices.ContainsFunc(all, func(a entropy.Artifact) bool { return a.Name == name && a.SHA256 == file.SHA256 }) {
			return file.SHA256
		}
	}
	sum, err := snapshot.HashFile(ctx, local, info, snapshot.DefaultCacheDir())
	switch {
	case err != nil:
		return other
	case sum == file.Replaces && sum != file.SHA256:
		return ""
	}
	return sum
}

// version is one content of a file.
type version struct{ name, sha256 string }

// inheritedVersions returns the files that a job's dependencies, and theirs, passed on to it.
// Its own files supersede them. A dependency that cannot be read is left out, so its files stay.
func inheritedVersions(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) map[version]bool {
	quiet := *a
	quiet.Stderr = io.Discard
	versions, seen := map[version]bool{}, map[entropy.JobID]bool{}
	for todo := slices.Clone(j.Spec.After); len(todo) > 0; todo = todo[1:] {
		if slurm.ResultDepth(todo[0].Into) == 0 || seen[todo[0].Job] {
			continue
		}
		seen[todo[0].Job] = true
		up, err := service.Job(ctx, todo[0].Job)
		if err != nil {
			continue
		}
		todo = append(todo, up.Spec.After...)
		left, _ := listFiles(ctx, &quiet, service, up, attemptFlags{})
		for _, l := range left {
			for _, file := range l.files {
				versions[version{file.Name, file.SHA256}] = true
			}
		}
	}
	return versions
}
