package changes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Sender stores blobs. Its methods are called from several goroutines.
type Sender interface {
	// Send stores a blob. Its argument total is the size of the changes up to and including this blob.
	Send(b tree.Blob, content io.ReaderAt, total int64) error
	// Keep is given each pack of small files that Send has stored.
	Keep(b tree.Blob, content []byte)
}

// Upload sends the blobs, and then a tree of their files and of the changes that the job started with. The tree's totals
// count only the former. If some files cannot be stored, it returns an error along with the tree of the others, if any.
func (p *Packed) Upload(ctx context.Context, start *shipped.State, to Sender) (_ *entropy.Tree, problem error) {
	stored, err := p.sendBlobs(ctx, to)
	problem = cmp.Or(err, p.problem)

	var t entropy.Tree
	var writes []shipped.Entry
	list := func(entries []tree.Entry, in tree.Blob) {
		for _, e := range entries {
			e.Blob = 0
			if writes = append(writes, shipped.FromTree(&e, []tree.Blob{in})); e.Kind == tree.File {
				t.Files, t.Size = t.Files+1, t.Size+e.Size
			}
		}
	}
	list(p.bare, tree.Blob{})
	for _, b := range stored {
		list(b.entries(), b.Blob)
	}
	if len(writes) == 0 && !p.list.Continued {
		return nil, problem
	}
	begun := shipped.State{Entries: start.Entries, Conflicts: slices.Concat(start.Conflicts, p.list.Conflicts), Copies: slices.Concat(start.Copies, p.list.Copies)}
	end := begun.Continue(writes, p.list.Given, p.list.Restored)
	manifest, state, err := end.EncodeTree()
	for _, text := range [][]byte{state, manifest} {
		if err == nil {
			err = to.Send(tree.Blob{SHA256: tree.Sum(text), Size: int64(len(text))}, bytes.NewReader(text), max(t.Size, 1))
		}
	}
	if err != nil {
		return nil, err
	}
	t.SHA256 = tree.Sum(manifest)
	return &t, problem
}

// sendBlobs sends the packs concurrently, and then the large files one at a time. It skips a blob whose files were
// altered, and begins no more blobs after any other error.
func (p *Packed) sendBlobs(ctx context.Context, to Sender) (stored []*blob, _ error) {
	errs, sent := make([]error, len(p.blobs)), make([]bool, len(p.blobs))
	sendRange := func(first, end, atOnce int) error {
		return tree.Parallel(ctx, end-first, atOnce, func(_ context.Context, i int) error {
			err := p.send(p.blobs[first+i], to)
			if errs[first+i], sent[first+i] = err, err == nil; errors.Is(err, errAltered) {
				return nil
			}
			return err
		})
	}
	packs := slices.IndexFunc(p.blobs, (*blob).large)
	if packs < 0 {
		packs = len(p.blobs)
	}
	err := sendRange(0, packs, tree.PacksAtOnce)
	if err == nil {
		err = sendRange(packs, len(p.blobs), 1)
	}
	for i, b := range p.blobs {
		if sent[i] {
			stored = append(stored, b)
		}
	}
	return stored, cmp.Or(err, cmp.Or(errs...))
}

func (p *Packed) send(b *blob, to Sender) error {
	if b.large() {
		f, err := p.openFile(&b.files[0])
		if err != nil {
			return err
		}
		defer f.Close()
		return to.Send(b.Blob, f, b.total)
	}
	content := make([]byte, b.Size)
	for i := range b.files {
		e := &b.files[i]
		if err := p.read(e, content[e.Offset:e.Offset+e.Size]); err != nil {
			return err
		}
	}
	err := to.Send(b.Blob, bytes.NewReader(content), b.total)
	if err == nil {
		to.Keep(b.Blob, content)
	}
	return err
}
