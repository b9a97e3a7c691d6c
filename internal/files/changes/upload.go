package changes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Sender stores a blob. Its argument total is the size of the changes so far, including this blob.
type Sender func(b tree.Blob, content io.ReaderAt, total int64) error

var errAltered = errors.New("a file was changed or became unreadable after the job had ended")

// uploader builds a tree while it sends the blobs.
type uploader struct {
	send   Sender
	m      tree.Manifest
	dirs   map[string]bool // the directories in m
	total  int64
	pack   []byte       // the small files that are not sent yet
	packed []tree.Entry // their entries
}

// Upload sends the listed files in dir whose content has changed, smallest first, and then their manifest. It writes
// nothing to disk. If some files cannot be stored, it returns an error along with the tree of the others, if any.
func (l *List) Upload(ctx context.Context, dir string, send Sender) (_ *entropy.Tree, problem error) {
	u := &uploader{send: send, dirs: map[string]bool{".": true}}
	if l.Problem != "" {
		problem = errors.New(l.Problem)
	}
	slices.SortStableFunc(l.Entries, func(a, b tree.Entry) int { return cmp.Compare(a.Size, b.Size) })
	for _, e := range l.Entries {
		if e.Kind != tree.File {
			u.list(e)
			continue
		}
		err := cmp.Or(u.addFile(ctx, dir, e), ctx.Err())
		if problem = cmp.Or(err, problem); err != nil && !errors.Is(err, errAltered) {
			break
		}
	}
	if problem = cmp.Or(problem, u.sendPack()); len(u.m.Entries) == 0 {
		return nil, problem
	}
	text := u.m.Encode()
	if _, err := tree.Parse(text); err != nil {
		return nil, err
	}
	t := &entropy.Tree{SHA256: tree.Sum(text)}
	t.Files, t.Size = u.m.Totals()
	if err := send(tree.Blob{SHA256: t.SHA256, Size: int64(len(text))}, bytes.NewReader(text), max(u.total, 1)); err != nil {
		return nil, err
	}
	return t, problem
}

// list adds an entry to the manifest, after its parents.
func (u *uploader) list(e tree.Entry) {
	if u.dirs[e.Path] {
		return
	}
	u.list(tree.Entry{Kind: tree.Dir, Path: path.Dir(e.Path)})
	if u.m.Entries = append(u.m.Entries, e); e.Kind == tree.Dir {
		u.dirs[e.Path] = true
	}
}

func (u *uploader) addFile(ctx context.Context, dir string, e tree.Entry) error {
	if e.Size >= tree.LargeFile || int64(len(u.pack))+e.Size > tree.MaxPack {
		if err := u.sendPack(); err != nil {
			return err
		}
	}
	f, err := collect.Open(collect.File{Root: dir, Name: e.Path})
	if collect.Shortage(err) {
		return err
	} else if err != nil {
		return errAltered
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Size() != e.Size || info.ModTime().UnixNano() != e.Modified {
		return errAltered
	}
	if e.Size >= tree.LargeFile {
		return u.addLarge(ctx, f, e)
	}
	content := make([]byte, e.Size)
	if _, err := io.ReadFull(f, content); err != nil {
		return errAltered
	}
	switch sum := tree.Sum(content); {
	case sum == e.SHA256:
	case e.Size == 0:
		e.SHA256, e.Blob = sum, -1
		u.list(e)
	default:
		e.SHA256, e.Offset = sum, int64(len(u.pack))
		u.pack, u.packed = append(u.pack, content...), append(u.packed, e)
	}
	return nil
}

func (u *uploader) addLarge(ctx context.Context, f *os.File, e tree.Entry) error {
	sum, err := collect.Hash(ctx, f, e.Size)
	if err != nil {
		return errAltered
	}
	if sum == e.SHA256 {
		return nil
	}
	e.SHA256 = sum
	return u.sendBlob(tree.Blob{SHA256: sum, Size: e.Size}, f, e)
}

func (u *uploader) sendPack() error {
	pack, files := u.pack, u.packed
	if u.pack, u.packed = nil, nil; len(files) == 0 {
		return nil
	}
	return u.sendBlob(tree.Blob{SHA256: tree.Sum(pack), Size: int64(len(pack))}, bytes.NewReader(pack), files...)
}

// sendBlob stores a blob, and lists the files in it.
func (u *uploader) sendBlob(b tree.Blob, content io.ReaderAt, files ...tree.Entry) error {
	if len(u.m.Blobs) == entropy.MaxJobArtifacts-1 { // an assignment can stage no more, with the manifest
		return errors.New("the job changed too many large files")
	}
	if err := u.send(b, content, u.total+b.Size); err != nil {
		return err
	}
	for _, e := range files {
		e.Blob = len(u.m.Blobs)
		u.list(e)
	}
	u.m.Blobs, u.total = append(u.m.Blobs, b), u.total+b.Size
	return nil
}
