package jobcmd

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/flush"
)

const (
	// writers is how many small files are written at a time: the disk makes what
	// they sync durable together.
	writers = 128
	// smallFile is the size in bytes up to which a file is held in memory until it
	// is written.
	smallFile = 256 << 10
)

// fetcher downloads files below one directory.
type fetcher struct {
	a       *cli.App
	service entropy.Service
	root    *os.Root // no name and no symbolic link below it leads out of it
	dir     string
	retry   *cli.Patience
	bar     *cli.Progress
	shared  bool // the paths are printed on a terminal, as the progress is

	disk    flush.Group
	slots   chan struct{}     // one for each file that is being written
	written chan *arrival     // in the order of their arrival
	made    sync.Map          // directories that exist
	fresh   *entropy.Artifact // a file that cannot be resumed
}

// arrival is a file that has arrived and will be written, or has been.
type arrival struct {
	file entropy.Artifact
	path string // below the directory to write to
	done chan error
}

// fetch downloads files into dir, and prints the paths. What cannot be written or
// is damaged costs no other file; it ends the command with an error after all.
func fetch(ctx context.Context, a *cli.App, service entropy.Service, dir string, all []leaving) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create output directory: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("open output directory: %w", err)
	}
	defer root.Close()
	f := &fetcher{a: a, service: service, root: root, dir: dir, retry: a.NewPatience(cli.SendPatience), bar: a.NewProgress(total(all)), shared: cli.IsTerminal(a.Stdout),
		slots: make(chan struct{}, writers), written: make(chan *arrival, 4*writers)}
	defer f.bar.Clear()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	told := make(chan error, 1)
	go func() { told <- f.tell(stop) }()
	for i := range all {
		if err = f.job(ctx, &all[i]); err != nil {
			break
		}
	}
	close(f.written)
	if late := <-told; late != nil && (err == nil || errors.Is(context.Cause(ctx), late)) {
		return late
	}
	return err
}

// tell prints the files in the order of their arrival, and returns the error that
// the command ends with. A disk that takes nothing ends it at once.
func (f *fetcher) tell(stop context.CancelCauseFunc) error {
	var first, fatal error
	bad := 0
	for w := range f.written {
		err := <-w.done
		if err == nil && fatal == nil {
			done := struct {
				entropy.Artifact
				Path string `json:"path"`
			}{w.file, filepath.Join(f.dir, w.path)}
			if f.shared {
				f.bar.Clear()
			}
			err = f.a.One(done, func() error { return f.a.Printf("%s\n", cli.Printable(done.Path)) })
			if err != nil {
				fatal = err
			}
		}
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS) {
			fatal = err
		}
		if fatal != nil {
			stop(fatal)
			continue
		}
		if err == nil {
			continue
		}
		if bad++; first == nil {
			first = err
		} else if bad <= 10 {
			f.bar.Clear()
			f.a.Notef("%s", cli.Printable(err.Error()))
		}
	}
	switch {
	case fatal != nil:
		return fatal
	case bad > 1:
		return fmt.Errorf("%d files could not be written; the first error: %w", bad, first)
	}
	return first
}

// job downloads the files of one job.
func (f *fetcher) job(ctx context.Context, l *leaving) error {
	many := true
	for at := 0; at < len(l.files); {
		err := f.retry.Do(ctx, func() error {
			if f.mayResume(l, at) {
				return f.resume(ctx, l, &at)
			}
			if many {
				return f.many(ctx, l, &at)
			}
			return f.single(ctx, l, &at)
		})
		switch {
		case many && l.attempt == 0 && entropy.ErrorCode(err) == entropy.CodeNotFound:
			many = false // a control plane that sends files one by one
		case err != nil:
			return err
		}
	}
	return nil
}

// maxNamed bounds the files that one request names.
const maxNamed = 50

// many downloads files of a job from at on in one stream, and moves at on with each
// that has arrived.
func (f *fetcher) many(ctx context.Context, l *leaving, at *int) error {
	q, end := entropy.ArtifactQuery{JobID: l.job, Attempt: l.attempt, Skip: *at}, len(l.files)
	if l.chosen {
		q.Skip, end = 0, min(end, *at+maxNamed)
		for _, file := range l.files[*at:end] {
			q.Names = append(q.Names, file.Name)
		}
	}
	body, err := f.service.ArchiveArtifacts(ctx, q)
	if err != nil {
		return err
	}
	defer body.Close()
	for r := tar.NewReader(body); *at < end && !f.mayResume(l, *at); {
		h, err := r.Next()
		if err != nil && err != io.EOF {
			return broken(l.files[*at].Name, err)
		}
		f.retry.OK()
		if err == io.EOF || h.Name != l.files[*at].Name {
			f.deliver(l, *at).done <- entropy.Errorf(entropy.CodeNotFound, "the content of %s is missing on the control plane", l.files[*at].Name).
				WithHint("unless retention has pruned it, restore it on the control plane's host with entropy backup --repair")
			*at++
			if err == nil {
				return nil // ask again from here on
			}
			continue
		}
		if err := f.receive(l, *at, r); err != nil {
			return err
		}
		*at++
	}
	return nil
}

// single downloads one file of a job's result.
func (f *fetcher) single(ctx context.Context, l *leaving, at *int) error {
	content, _, err := f.service.OpenArtifact(ctx, l.job, l.files[*at].Name)
	if entropy.ErrorCode(err) == entropy.CodeNotFound { // it was pruned, and the other jobs' files may not be
		f.deliver(l, *at).done <- err
		*at++
		return nil
	}
	if err != nil {
		return err
	}
	defer content.Close()
	if err := f.receive(l, *at, content); err != nil {
		return err
	}
	*at++
	return nil
}

func broken(name string, err error) error {
	return entropy.Errorf(entropy.CodeUnavailable, "the download of %s was interrupted: %v", name, err).WithHint("run the same command again")
}

// deliver queues a file to be told of once it is written.
func (f *fetcher) deliver(l *leaving, at int) *arrival {
	file := l.files[at]
	w := &arrival{file: file, path: filepath.Join(l.folder, filepath.FromSlash(file.Name)), done: make(chan error, 1)}
	f.written <- w
	return w
}

// receive takes the content of a file. An error means that it broke off; any other
// trouble is that of the file alone.
func (f *fetcher) receive(l *leaving, at int, content io.Reader) error {
	file := &l.files[at]
	if file.Size > smallFile {
		from := &source{r: content, bar: f.bar}
		err := f.write(l.folder, file, from, "")
		if from.err != nil {
			return broken(file.Name, from.err)
		}
		f.bar.Add(1, 0)
		f.deliver(l, at).done <- err
		return nil
	}
	b, err := io.ReadAll(io.LimitReader(content, file.Size+1))
	if err != nil {
		return broken(file.Name, err)
	}
	f.slots <- struct{}{}
	w := f.deliver(l, at)
	go func() {
		defer func() { <-f.slots }()
		w.done <- f.write(l.folder, file, bytes.NewReader(b), "")
		f.bar.Add(1, int64(len(b)))
	}()
	return nil
}

// source is content on its way here. It remembers how it broke off.
type source struct {
	r   io.Reader
	bar *cli.Progress
	err error
}

// Read reads from the download.
func (s *source) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		s.err = err
	}
	s.bar.Add(0, int64(n))
	return n, err
}

// write writes one file. It appears when all of it is there and has the hash that
// was published; before that it has another name. Content continues the kept part, if one is named.
func (f *fetcher) write(folder string, file *entropy.Artifact, content io.Reader, kept string) error {
	name := filepath.Join(folder, filepath.FromSlash(file.Name))
	if !filepath.IsLocal(name) || !entropy.LocalPath(file.Name) {
		return entropy.Errorf(entropy.CodeInvalid, "artifact %q would be written outside the output directory", file.Name)
	}
	if parent := filepath.Dir(name); parent != "." {
		if _, made := f.made.Load(parent); !made {
			if err := f.root.MkdirAll(parent, 0o755); err != nil {
				return fmt.Errorf("write %s: %w", file.Name, err)
			}
			f.made.Store(parent, true)
		}
	}
	part := filepath.Join(filepath.Dir(name), ".part-"+entropy.NewID())
	if kept != "" {
		if err := f.root.Rename(kept, part); err != nil { // another command has taken it
			return err
		}
	}
	err := f.writeChecked(part, content, file, kept != "")
	if err == nil {
		if err = f.root.Rename(part, name); err != nil {
			err = fmt.Errorf("write %s: %w", file.Name, err)
		}
	}
	if from, ok := content.(*source); ok && from.err != nil {
		if info, statErr := f.root.Lstat(part); statErr == nil && info.Size() >= resumableFile && entropy.ValidSHA256(file.SHA256) {
			f.fresh, _ = nil, f.root.Rename(part, keptPart(name, file))
		}
	}
	if err != nil {
		f.root.Remove(part)
	}
	return err
}

// writeChecked copies content into a new file, or to the end of a resumed one, and checks the whole file.
func (f *fetcher) writeChecked(part string, content io.Reader, want *entropy.Artifact, resumed bool) error {
	flags := os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if resumed {
		flags = os.O_RDWR
	}
	file, err := f.root.OpenFile(part, flags, 0o644)
	if err != nil {
		return fmt.Errorf("write %s: %w", want.Name, err)
	}
	defer file.Close()
	h, have := sha256.New(), int64(0)
	if resumed {
		if have, err = io.Copy(h, file); err != nil {
			return fmt.Errorf("read %s: %w", part, err)
		}
	}
	n, err := io.CopyBuffer(io.MultiWriter(file, h), io.LimitReader(content, want.Size+1-have), make([]byte, min(want.Size+1, smallFile)))
	if n += have; err != nil {
		return fmt.Errorf("write %s: %w", want.Name, err)
	}
	if got := hex.EncodeToString(h.Sum(nil)); n != want.Size || got != want.SHA256 {
		return entropy.Errorf(entropy.CodeInternal, "%s is corrupt: received %d bytes with SHA-256 %s, expected %d bytes with %s", want.Name, n, got, want.Size, want.SHA256).
			WithHint("restore it on the control plane's host with entropy backup --repair")
	}
	if want.Mode != 0 {
		err = file.Chmod(os.FileMode(want.Mode).Perm())
	}
	if err = errors.Join(err, f.disk.Sync(file)); err != nil {
		return fmt.Errorf("write %s: %w", want.Name, err)
	}
	return file.Close()
}
