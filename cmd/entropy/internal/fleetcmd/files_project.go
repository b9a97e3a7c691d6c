package fleetcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/download"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

const filesProjectLong = `Download the directory that was shipped with a job, as its last attempt got it, into a new or empty
directory. That leaves out .git, the job's inputs, and what it or its dependencies wrote.
Only the job's owner and admins may, and its tenant after entropy share.` + cli.RefsHelp

func filesProjectCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "project JOB", Short: "Download the code that a job ran", Long: filesProjectLong,
		Example: "  entropy files project 17 -O code-17", Args: cli.Argument(1, 1, "a job ID")}
	dir := c.Flags().StringP("output-dir", "O", "", "write the files to `DIR` (default: job-NUMBER.project)")
	return a.Command(c, func(ctx context.Context, args []string) error {
		client, id, err := cli.ConnectJob(ctx, a, args[0])
		if err != nil {
			return err
		}
		j, err := jobWithProject(ctx, client, id)
		if err != nil {
			return err
		}
		if shipped.RanInPlace(j) {
			a.Notef("warning: job %s ran in its directory itself, which may have changed after these files were shipped", cli.JobRef(j))
		}
		to, project := cmp.Or(*dir, "job-"+shipped.Name(j)+".project"), j.SpecOf(j.LastAttempt()).Project
		if err := getProject(ctx, &download.Client{Service: client, Patience: a.NewPatience(cli.WatchPatience)}, j.ID, project, to); err != nil {
			return err
		}
		return a.One(project, func() error { return a.Printf("%s\n", cli.Printable(to)) })
	})
}

// jobWithProject returns a job that has a project. For an array, it returns a member.
func jobWithProject(ctx context.Context, client cli.Client, id entropy.JobID) (*entropy.Job, error) {
	j, err := client.Job(ctx, id)
	if err != nil {
		return nil, err
	}
	if j.Spec.Project == nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "no directory was shipped with job %s", cli.JobRef(j))
	}
	if j.Array == nil {
		return j, nil
	}
	members, err := reruns.Members(ctx, client, id)
	if err == nil {
		err = reruns.CheckLatest(ctx, j, members)
	}
	if err != nil {
		return nil, err
	}
	if len(members) == 0 {
		return nil, entropy.Errorf(entropy.CodeNotFound, "no member of array %s has run", cli.JobRef(j))
	}
	for _, m := range members {
		if p, first := m.Spec.Project, members[0].Spec.Project; p == nil || first == nil || p.SHA256 != first.SHA256 {
			return nil, cli.Usagef("the members of array %s ran different projects; choose one, such as %s", cli.JobRef(j), cli.JobRef(m))
		}
	}
	return client.Job(ctx, members[0].ID)
}

// getProject writes a job's project into a new or empty directory. It skips .git, whose hooks and settings would run
// another user's commands.
func getProject(ctx context.Context, c *download.Client, id entropy.JobID, project *entropy.Tree, dir string) error {
	if list, err := os.ReadDir(dir); len(list) > 0 {
		return cli.Usagef("%s is not empty; choose another directory with -O", dir)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	from := download.Source{Job: id, Changes: true}
	text, err := c.Read(ctx, from, project.SHA256)
	if err != nil {
		return err
	}
	m, err := tree.Read(bytes.NewReader(text), project.SHA256)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	var files []download.File
	for _, e := range m.Entries {
		f := download.File{Name: e.Path, SHA256: e.SHA256, Size: e.Size, Mode: e.Mode,
			From: from, Offset: e.Offset, Dir: path.Dir(e.Path), Target: e.Target}
		if e.Size > 0 {
			f.Blob = download.Blob{Name: m.Blobs[e.Blob].SHA256, Size: m.Blobs[e.Blob].Size}
		}
		switch {
		case changes.InGit(e.Path):
		case e.Kind != tree.Dir:
			files = append(files, f)
		default:
			if err := root.MkdirAll(e.Path, 0o777); err != nil {
				return err
			}
		}
	}
	return c.Files(ctx, root, files, func(i int, d *download.Draft) error { return d.MoveTo(files[i].Name) })
}
