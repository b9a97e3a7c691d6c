package jobcmd

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const checkpointsGetLong = `Download a job's latest checkpoint into a new directory, as the job would find it in restored/.
The control plane verifies every chunk, and the directory appears only when it is complete.` + cli.RefsHelp

func checkpointsCommand(a *cli.App) *cobra.Command {
	ls := &cobra.Command{Use: "ls JOB", Aliases: []string{"list"}, Short: "List a job's checkpoints, the latest first", Args: cli.Argument(1, 1, "a job ID")}
	a.Command(ls, func(ctx context.Context, args []string) error { return listCheckpoints(ctx, a, args[0]) })

	var dir string
	var back int
	get := &cobra.Command{Use: "get JOB", Short: "Download a checkpoint", Long: checkpointsGetLong,
		Example: "  entropy checkpoints get 17 -O saved", Args: cli.Argument(1, 1, "a job ID")}
	get.Flags().StringVarP(&dir, "output-dir", "O", "checkpoint", "create `DIR`, which must be missing or empty")
	get.Flags().IntVar(&back, "back", 0, "download the checkpoint `N` places before the latest, as ls numbers them")
	a.Command(get, func(ctx context.Context, args []string) error { return getCheckpoint(ctx, a, args[0], dir, back) })
	return a.Group(&cobra.Command{Use: "checkpoints", Short: "List and download the checkpoints of jobs"}, ls, get)
}

// checkpointed looks up the job for a checkpoint command. It fails if ref identifies an array.
func checkpointed(ctx context.Context, a *cli.App, ref string) (cli.Client, *entropy.Job, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, nil, err
	}
	j, err := cli.FindJob(ctx, a, service, ref)
	if err == nil && j.Array != nil {
		err = cli.Usagef("%s is an array, and each member has its own checkpoints", cli.JobRef(j)).
			WithHint("name a member, such as %s.%d", cli.JobRef(j), j.Array.First)
	}
	return service, j, err
}

// whyNoCheckpoint explains why a job has no checkpoint.
func whyNoCheckpoint(j *entropy.Job) string {
	why := "it has not saved one"
	switch {
	case j.Spec.Checkpoint == nil:
		why = "it was submitted without --checkpoint"
	case j.State == entropy.Succeeded:
		why = "checkpoints are deleted when a job succeeds"
	}
	return fmt.Sprintf("job %s has no checkpoint: %s", cli.JobRef(j), why)
}

func listCheckpoints(ctx context.Context, a *cli.App, ref string) error {
	_, j, err := checkpointed(ctx, a, ref)
	if err != nil {
		return err
	}
	if len(j.Checkpoints) == 0 {
		a.Notef("%s", whyNoCheckpoint(j))
	}
	return cli.List(a, j.ResumeFrom(), func(all []jobs.Checkpoint) *cli.Table {
		t := new(cli.Table)
		t.Row("BACK", "SAVED", "ATTEMPT", "SEQ", "FILES", "SIZE", "SAVED BY")
		for i, c := range all {
			t.Row(strconv.Itoa(i), a.Stamp(&c.At), strconv.Itoa(c.Attempt), strconv.FormatUint(c.Seq, 10),
				strconv.Itoa(c.Files), human.Size(c.Size), cmp.Or(string(c.From), cli.JobRef(j)))
		}
		return t
	})
}

func getCheckpoint(ctx context.Context, a *cli.App, ref, dir string, back int) error {
	service, j, err := checkpointed(ctx, a, ref)
	if err != nil {
		return err
	}
	all := j.ResumeFrom()
	switch entries, err := os.ReadDir(dir); {
	case len(all) == 0:
		return entropy.Errorf(entropy.CodeNotFound, "%s", whyNoCheckpoint(j))
	case back < 0 || back >= len(all):
		return cli.Usagef("--back must be between 0 and %d", len(all)-1).WithHint("list the checkpoints with: entropy checkpoints ls %s", cli.JobRef(j))
	case len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist):
		return cli.Usagef("%s exists and is not an empty directory", dir).WithHint("name a new directory with -O")
	}
	archive, err := service.ArchiveCheckpoint(ctx, j.ID, all[back].Manifest.SHA256)
	if err != nil {
		return err
	}
	defer archive.Close()
	if err := extractAll(archive, dir, all[back].Files, all[back].Size); err != nil {
		return entropy.Errorf(entropy.CodeInternal, "cannot download the checkpoint: %v", err).
			WithHint("nothing was written; try again, or try an older one with --back %d; the control plane's log names a damaged checkpoint", back+1)
	}
	return a.One(all[back], func() error { return a.Printf("%s\n", dir) })
}

// extractAll creates dir from an archive, which must contain the given number of files, of at most size bytes. On
// failure it removes the extracted files.
func extractAll(archive io.Reader, dir string, files int, size int64) error {
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(dir), 0o777)
	}
	if err != nil {
		return err
	}
	partial, err := os.MkdirTemp(filepath.Dir(dir), ".checkpoint-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(partial)
	n, err := extract(tar.NewReader(archive), partial, size)
	if err == nil && n != files {
		err = fmt.Errorf("received %d of its %d files", n, files)
	}
	if err != nil {
		return err
	}
	os.Remove(dir) // dir is missing or empty
	return os.Rename(partial, dir)
}

// extract writes the directories and files of an archive below dir, up to room bytes, and counts the files.
func extract(archive *tar.Reader, dir string, room int64) (files int, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0, err
	}
	defer root.Close()
	for {
		h, err := archive.Next()
		if err == io.EOF {
			return files, nil
		}
		if err == nil {
			err = root.MkdirAll(filepath.FromSlash(path.Dir(h.Name)), 0o777) // a directory's name ends in a slash
		}
		if err != nil {
			return files, err
		}
		if h.Typeflag == tar.TypeDir {
			continue
		}
		if room -= h.Size; room < 0 {
			return files, errors.New("it is larger than its recorded size")
		}
		f, err := root.OpenFile(filepath.FromSlash(h.Name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, h.FileInfo().Mode().Perm())
		if err != nil {
			return files, err
		}
		_, err = io.Copy(f, archive)
		if err := errors.Join(err, f.Close()); err != nil {
			return files, err
		}
		files++
	}
}
