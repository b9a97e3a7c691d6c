package jobcmd

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// inputFile is a file on this machine that a job will find in ENTROPY_INPUT_DIR.
type inputFile struct {
	local string
	entropy.Input
}

type inputFiles []inputFile

func (files inputFiles) inputs() []entropy.Input {
	if len(files) == 0 {
		return nil
	}
	out := make([]entropy.Input, len(files))
	for i := range files {
		out[i] = files[i].Input
	}
	return out
}

// makeExecutable lets the job run the file of this path, whatever its mode is here.
func (files inputFiles) makeExecutable(path string) {
	abs, err := filepath.Abs(path)
	for i := range files {
		if err == nil && path != "" && files[i].local == abs {
			files[i].Mode |= 0o500
		}
	}
}

// gatherInputs finds and hashes the files that the paths name. A file keeps its
// base name; a directory comes with everything below it, empty directories too, under its own name.
func gatherInputs(ctx context.Context, paths []string) (inputFiles, error) {
	if slices.Contains(paths, "") {
		return nil, cli.Usagef("--input needs a path, but it is empty").WithHint("if it comes from a shell variable, check that the variable is set; use . for the current directory")
	}
	var files inputFiles
	for _, p := range paths {
		abs, err := filepath.Abs(p)
		if err != nil {
			return nil, cli.Usagef("--input %s: %v", p, err)
		}
		parent := filepath.Dir(abs)
		err = filepath.WalkDir(abs, func(file string, entry fs.DirEntry, err error) error {
			if err == nil {
				err = ctx.Err()
			}
			if err != nil || entry.IsDir() && !isEmpty(file) {
				return err
			}
			name, err := filepath.Rel(parent, file)
			if err != nil {
				return err
			}
			if !utf8.ValidString(name) {
				return cli.Usagef("cannot upload %s: its name is not valid UTF-8 (it may be Latin-1)", file).
					WithHint("rename it (convmv -f latin1 -t utf8 -r --notest PATH converts all names below PATH), or pack it into a tar archive")
			}
			if len(files) == entropy.MaxInputs {
				return cli.Usagef("too many input files: the limit is %d", entropy.MaxInputs).WithHint("pack them into an archive and upload that")
			}
			if entry.IsDir() {
				files = append(files, inputFile{local: file, Input: entropy.Input{Path: filepath.ToSlash(name), Dir: true}})
				return nil
			}
			in, err := hashInput(file, filepath.ToSlash(name))
			files = append(files, in)
			return err
		})
		if err != nil {
			if _, own := errors.AsType[*entropy.Error](err); own || ctx.Err() != nil {
				return nil, err
			}
			return nil, cli.Usagef("--input %s: %v", p, err).WithHint("give a readable file or directory on this machine")
		}
	}
	return files, nil
}

// isEmpty reports whether nothing is in a directory. One that cannot be read is not:
// the walk says why.
func isEmpty(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err == nil && len(entries) == 0
}

// hashInput describes one file. A symbolic link is shipped as the file it leads
// to; anything that is not a file in the end cannot be shipped.
func hashInput(file, name string) (inputFile, error) {
	info, err := os.Stat(file)
	if err != nil {
		return inputFile{}, err
	}
	if !info.Mode().IsRegular() {
		return inputFile{}, cli.Usagef("--input: %s is not a regular file or a directory", file).WithHint("if it is a link to a directory, give --input the directory's own path")
	}
	f, err := os.Open(file)
	if err != nil {
		return inputFile{}, err
	}
	defer f.Close()
	h := sha256.New()
	n, err := io.Copy(h, f)
	if err != nil {
		return inputFile{}, err
	}
	in := entropy.Input{Path: name, SHA256: hex.EncodeToString(h.Sum(nil)), Size: n, Mode: uint32(info.Mode().Perm())}
	return inputFile{local: file, Input: in}, nil
}

// upload ships the contents that the control plane does not have yet, each once.
func (files inputFiles) upload(ctx context.Context, a *cli.App, service entropy.Service, p *cli.Patience) error {
	byHash := make(map[string]inputFile, len(files))
	for _, f := range files {
		if !f.Dir {
			byHash[f.SHA256] = f
		}
	}
	hashes := slices.Sorted(maps.Keys(byHash))
	for len(hashes) > 0 {
		n := min(len(hashes), entropy.MaxBatch)
		var missing []string
		err := p.Do(ctx, func() (err error) {
			missing, err = service.HasBlobs(ctx, hashes[:n])
			return err
		})
		if err != nil {
			return err
		}
		total := int64(0)
		for _, sum := range missing {
			total += byHash[sum].Size
		}
		bar := a.NewProgress(len(missing), total)
		defer bar.Clear()
		for _, sum := range missing {
			if err := p.Do(ctx, func() error { return putFile(ctx, service, byHash[sum], bar) }); err != nil {
				return err
			}
			bar.Add(1, 0)
		}
		hashes = hashes[n:]
	}
	return nil
}

func putFile(ctx context.Context, service entropy.Service, in inputFile, bar *cli.Progress) error {
	f, err := os.Open(in.local)
	if err != nil {
		return cli.Usagef("--input: %v", err)
	}
	defer f.Close()
	err = service.PutBlob(ctx, in.SHA256, in.Size, bar.Watch(f))
	if entropy.ErrorCode(err) == entropy.CodeInvalid {
		return cli.Usagef("--input: %s changed during the upload", in.local).WithHint("submit again when nothing is writing to the file")
	}
	return err
}
