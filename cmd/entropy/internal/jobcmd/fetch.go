package jobcmd

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/flush"
)

// smallFile is the size in bytes up to which files are flushed together.
const smallFile = 256 << 10

// fetcher downloads files below one directory.
type fetcher struct {
	a       *cli.App
	service cli.Client
	root    *os.Root // no name and no symbolic link below it leads out of it
	dir     string
	retry   *cli.Patience
	bar     *cli.Progress
	shared  bool // the paths are printed on a terminal, as the progress is

	small     bytes.Buffer // the small file that arrived last
	copying   []byte       // the buffer of all copies
	flushing  sync.WaitGroup
	unflushed []draft             // small files that wait for the next flush
	written   chan *arrival       // in the order of their arrival
	parents   map[string]*os.Root // directories that exist; the first are kept open
	fresh     *entropy.Artifact   // a file that cannot be resumed
}

// arrival is a file that has arrived and will be written, or has been.
type arrival struct {
	file entropy.Artifact
	path string // below the directory to write to
	done chan error
}

// fetch downloads files into dir, and prints the paths. What cannot be written or
// is damaged costs no other file; it ends the command with an error after all.
func fetch(ctx context.Context, a *cli.App, service cli.Client, dir string, all []jobFiles) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create output directory: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("open output directory: %w", err)
	}
	defer root.Close()
	f := &fetcher{a: a, service: service, root: root, dir: dir, retry: a.NewPatience(cli.SendPatience), copying: make([]byte, smallFile),
		bar: a.NewProgress(total(all)), shared: cli.IsTerminal(a.Stdout), parents: make(map[string]*os.Root), written: make(chan *arrival, 2*flush.Batch)}
	defer f.bar.Clear()
	defer f.closeParents()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	told := make(chan error, 1)
	go func() { told <- f.tell(stop) }()
	for i := range all {
		if err = f.job(ctx, &all[i]); err != nil {
			break
		}
	}
	f.flush()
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
func (f *fetcher) job(ctx context.Context, l *jobFiles) error {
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
func (f *fetcher) many(ctx context.Context, l *jobFiles, at *int) error {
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
func (f *fetcher) single(ctx context.Context, l *jobFiles, at *int) error {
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
func (f *fetcher) deliver(l *jobFiles, at int) *arrival {
	file := l.files[at]
	w := &arrival{file: file, path: l.pathOf(file.Name), done: make(chan error, 1)}
	select {
	case f.written <- w:
	default: // tell may be waiting for an unflushed file
		f.flush()
		f.written <- w
	}
	return w
}

// receive takes the content of a file. An error means that it broke off; any other
// trouble is that of the file alone.
func (f *fetcher) receive(l *jobFiles, at int, content io.Reader) error {
	file := &l.files[at]
	if file.Size > smallFile {
		f.flush()
		from := &source{r: content, bar: f.bar}
		err := f.write(l.pathOf(file.Name), file, from, "")
		if from.err != nil {
			return broken(file.Name, from.err)
		}
		f.bar.Add(1, 0)
		f.deliver(l, at).done <- err
		return nil
	}
	f.small.Reset()
	size, err := f.small.ReadFrom(io.LimitReader(content, file.Size+1))
	if err != nil {
		return broken(file.Name, err)
	}
	w := f.deliver(l, at)
	f.bar.Add(1, size)
	d, err := f.writeDraft(l.pathOf(file.Name), file, &f.small, "")
	if err != nil {
		w.done <- err
		return nil
	}
	d.done = w.done
	if f.unflushed = append(f.unflushed, d); len(f.unflushed) == flush.Batch/2 { // two batches are open at a time
		f.startFlush()
	}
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
