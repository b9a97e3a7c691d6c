package download

import (
	"archive/tar"
	"context"
	"errors"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

const (
	maxSkip  = tree.MaxPack // bytes that a stream discards rather than make another request
	maxDrain = 64 << 10     // bytes that it discards to keep its connection
)

// position is a byte of one of a request's blobs.
type position struct {
	blob   int
	offset int64
}

// stream reads the blobs of a request, in order. After an interruption it requests the rest.
type stream struct {
	*Client
	*request
	ctx    context.Context
	buffer []byte // for copying small files

	want    position // the next byte for Read
	failure error    // why the stream has given up
	lacking error    // why the wanted blob is unavailable
	waiting bool     // nothing has arrived since the start or the last interruption

	single bool // request one blob at a time

	body    io.ReadCloser // nil if no request is open
	archive *tar.Reader   // nil if the body is a single artifact
	at      position      // the next byte of the body
}

func (c *Client) newStream(ctx context.Context, r *request) *stream {
	return &stream{Client: c, request: r, ctx: ctx, waiting: true}
}

// seek selects the next byte to read.
func (s *stream) seek(to position) {
	if to.blob != s.want.blob {
		s.lacking = nil
	}
	s.want = to
}

// Read reads from the selected blob.
func (s *stream) Read(p []byte) (n int, err error) {
	for s.failure == nil && s.lacking == nil {
		if err = s.reach(); err == nil {
			n, err = s.content().Read(p)
			s.want.offset += int64(n)
			if s.at = s.want; n > 0 && s.waiting {
				s.waiting = false
				s.Patience.OK()
			}
			if s.progress(0, int64(n)); n > 0 || err == nil { // an error repeats at the next read
				return n, nil
			} else if err == io.EOF {
				return 0, err
			}
			err = s.interrupted(err)
		}
		s.abort()
		if code := entropy.ErrorCode(err); code == entropy.CodeNotFound || errors.Is(err, errWrongSize) {
			s.lacking = err
		} else {
			s.waiting, s.failure = true, s.Patience.Failed(s.ctx, err)
		}
	}
	if s.failure != nil {
		return 0, s.failure
	}
	return 0, s.lacking
}

func (s *stream) content() io.Reader {
	if s.archive != nil {
		return s.archive
	}
	return s.body
}

func (s *stream) interrupted(err error) error {
	what := "the files of job " + string(s.from.Job)
	if !s.from.Changes {
		what = s.blobs[s.want.blob].Name
	}
	return entropy.Errorf(entropy.CodeUnavailable, "the download of %s was interrupted: %v", what, err).WithHint("run the same command again")
}

// reach brings the body to the wanted position.
func (s *stream) reach() error {
	if s.body != nil && s.at == s.want {
		return nil
	}
	if !s.isNear() {
		s.close()
		if err := s.open(); err != nil {
			return err
		}
	}
	for s.at.blob < s.want.blob {
		s.at = position{blob: s.at.blob + 1}
		if err := s.readHeader(); entropy.ErrorCode(err) == entropy.CodeNotFound && s.at.blob < s.want.blob {
			s.abort() // a blob that nobody reads is missing
			return s.reach()
		} else if err != nil {
			return err
		}
	}
	if _, err := io.CopyN(io.Discard, s.content(), s.want.offset-s.at.offset); err != nil {
		return s.interrupted(err)
	}
	s.at = s.want
	return nil
}

// isNear reports whether the open request arrives at the wanted position soon.
func (s *stream) isNear() bool {
	distance := s.want.offset - s.at.offset
	for i := s.at.blob; i < s.want.blob; i++ {
		distance += s.blobs[i].Size
	}
	return s.body != nil && (!s.single || s.at.blob == s.want.blob) && distance >= 0 && distance <= 2*maxSkip
}

// open requests the blobs from the wanted position on.
func (s *stream) open() (err error) {
	if s.at, s.archive = s.want, nil; s.single && s.from == (Source{Job: s.from.Job}) {
		return s.openArtifact()
	}
	q := s.query(s.at.blob, s.single)
	q.Offset = s.at.offset
	body, err := s.Service.ArchiveArtifacts(s.ctx, q)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound && !s.single && (!s.from.Changes || len(q.Names) > 1): // one blob is gone
		s.single = true
		return s.open()
	case err != nil:
		return err
	}
	s.body, s.archive = body, tar.NewReader(body)
	return s.readHeader()
}

// openArtifact requests one artifact of a job's result.
func (s *stream) openArtifact() (err error) {
	var body io.ReadCloser
	name := s.blobs[s.at.blob].Name
	if ranges, ok := s.Service.(interface {
		OpenArtifactAt(ctx context.Context, id entropy.JobID, name string, offset int64) (io.ReadCloser, error)
	}); ok && s.at.offset > 0 && s.blobs[s.at.blob].Size != unknownSize {
		body, err = ranges.OpenArtifactAt(s.ctx, s.from.Job, name, s.at.offset)
	} else {
		s.at.offset = 0
		body, _, err = s.Service.OpenArtifact(s.ctx, s.from.Job, name)
	}
	if err == nil {
		s.body = body
	}
	return err
}

var errWrongSize = errors.New("the stored content has the wrong size")

// readHeader begins the archive's next file, which must be the blob at the body's position.
func (s *stream) readHeader() error {
	b := s.blobs[s.at.blob]
	switch h, err := s.archive.Next(); {
	case err != nil && err != io.EOF:
		return s.interrupted(err)
	case err == io.EOF || h.Name != b.Name:
		return entropy.Errorf(entropy.CodeNotFound, "the content of %s is missing on the control plane", b.Name).
			WithHint("unless retention has pruned it, restore it on the control plane's host with entropy backup --repair")
	case b.Size != unknownSize && h.Size != b.Size-s.at.offset:
		return errWrongSize
	}
	return nil
}

// close ends the open request. If little of it is left, it reads that first, so that the connection can be used again.
func (s *stream) close() {
	if s.body != nil && (s.single || s.at.blob == len(s.blobs)-1) && s.blobs[s.at.blob].Size-s.at.offset <= maxDrain {
		_, _ = io.CopyN(io.Discard, s.body, 2*maxDrain) // an error costs only the connection
	}
	s.abort()
}

func (s *stream) abort() {
	if s.body != nil {
		s.body.Close()
		s.body = nil
	}
}
