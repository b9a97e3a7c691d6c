package changes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"os"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

const (
	// maxBlobs is how many blobs an assignment can stage besides the state and the manifest.
	maxBlobs = jobs.MaxJobArtifacts - 2
	// tinyFile is the size in bytes below which files get packs of their own. Those are logs and settings, which are often
	// ignored or rewritten, and the next job can reuse a pack only with all of its files.
	tinyFile = 16 << 10
)

var errAltered = errors.New("a file was changed or became unreadable after the job had ended")

// Packed holds a job's changes, divided into blobs.
type Packed struct {
	list    *List
	dir     string
	bare    []tree.Entry // the entries without content
	blobs   []*blob      // ordered by their smallest file, so that a partial delivery keeps the small files
	problem error        // why entries are missing
}

// blob is one large file, or a pack of small ones.
type blob struct {
	tree.Blob
	files  []tree.Entry // in the order of their content
	copies []tree.Entry // the files of other blobs with the same content
	total  int64        // the size of all files in this blob and in those before it
}

func (b *blob) large() bool { return b.files[0].Size >= tree.LargeFile }

func (b *blob) entries() []tree.Entry { return slices.Concat(b.files, b.copies) }

// Pack hashes the listed files in dir, and divides those that have changed into blobs. It writes nothing to disk.
// [Packed.Upload] reports its errors.
func (l *List) Pack(ctx context.Context, dir string) *Packed {
	slices.SortFunc(l.Entries, func(a, b tree.Entry) int { return tree.ComparePaths(a.Path, b.Path) })
	largeSums := map[string]string{}
	p := l.pack(ctx, dir, tree.Packer{}, largeSums)
	if len(p.blobs) > maxBlobs {
		p = l.pack(ctx, dir, tree.Packer{Fill: true}, largeSums)
	}
	if len(p.blobs) > maxBlobs {
		p.blobs, p.problem = p.blobs[:maxBlobs], errors.New("the job changed too many large files")
	}
	return p
}

// Blobs returns the blobs in the order of their upload, and the size of all their files.
func (p *Packed) Blobs() (blobs []tree.Blob, total int64) {
	for _, b := range p.blobs {
		blobs, total = append(blobs, b.Blob), b.total
	}
	return blobs, total
}

// Large returns the large files, smallest first.
func (p *Packed) Large() (files []entropy.Artifact) {
	for _, b := range p.blobs {
		if b.large() {
			files = append(files, entropy.Artifact{Name: b.files[0].Path, SHA256: b.SHA256, Size: b.Size})
		}
	}
	return files
}

// packing builds a [Packed].
type packing struct {
	Packed
	packer    tree.Packer
	byHash    map[string]*blob
	open      []tree.Entry // the files of the unfinished pack
	openSum   hash.Hash
	largeSums map[string]string // the hashes of large files by path, so that a second packing need not read them
}

func (l *List) pack(ctx context.Context, dir string, packer tree.Packer, largeSums map[string]string) *Packed {
	p := packing{list: l, dir: dir, byHash: map[string]*blob{}, openSum: sha256.New(), largeSums: largeSums}
	if l.Problem != "" {
		p.problem = errors.New(l.Problem)
	}
	if p.addAll(ctx, packer, func(size int64) bool { return size < tinyFile }) {
		p.addAll(ctx, packer, func(size int64) bool { return size >= tinyFile })
	}
	p.orderBlobs()
	return &p.Packed
}

// addAll adds the entries of some sizes, in packs of their own. It reports whether more entries can be added.
func (p *packing) addAll(ctx context.Context, packer tree.Packer, selects func(size int64) bool) bool {
	p.packer = packer
	defer p.endPack()
	for _, e := range p.list.Entries {
		if !selects(e.Size) {
			continue
		}
		err := cmp.Or(p.add(ctx, e), ctx.Err())
		if p.problem = cmp.Or(err, p.problem); err != nil && !errors.Is(err, errAltered) {
			return false
		}
	}
	return true
}

// add assigns an entry to a blob, unless it is a file whose content has not changed.
func (p *packing) add(ctx context.Context, e tree.Entry) error {
	if e.Kind != tree.File {
		p.bare = append(p.bare, e)
		return nil
	}
	sum, content, err := p.hash(ctx, &e)
	if err != nil || sum == e.SHA256 {
		return err
	}
	switch e.SHA256 = sum; {
	case e.Size == 0:
		p.bare = append(p.bare, e)
	case e.Size >= tree.LargeFile:
		p.addBlob(sum, e)
	default:
		if e.Offset = p.packer.Add(&e); e.Offset == 0 {
			p.endPack()
		}
		p.open = append(p.open, e)
		p.openSum.Write(content)
	}
	return nil
}

// hash returns the hash of a file, and also the content of a small one.
func (p *packing) hash(ctx context.Context, e *tree.Entry) (sum string, content []byte, _ error) {
	if e.Size < tree.LargeFile {
		content = make([]byte, e.Size)
		err := p.read(e, content)
		return tree.Sum(content), content, err
	}
	if sum, ok := p.largeSums[e.Path]; ok {
		return sum, nil, nil
	}
	f, err := p.openFile(e)
	if err != nil {
		return "", nil, err
	}
	defer f.Close()
	if sum, err = collect.Hash(ctx, f, e.Size); err != nil {
		return "", nil, cmp.Or(ctx.Err(), errAltered)
	}
	p.largeSums[e.Path] = sum
	return sum, nil, nil
}

func (p *packing) endPack() {
	if len(p.open) > 0 {
		p.addBlob(hex.EncodeToString(p.openSum.Sum(nil)), p.open...)
	}
	p.open = nil
	p.openSum.Reset()
}

func (p *packing) addBlob(sum string, files ...tree.Entry) {
	if same := p.byHash[sum]; same != nil {
		same.copies = append(same.copies, files...)
		return
	}
	last := &files[len(files)-1]
	b := &blob{SHA256: sum, Size: last.Offset + last.Size, files: files}
	p.byHash[sum], p.blobs = b, append(p.blobs, b)
}

// orderBlobs sorts the blobs by their smallest file, and sets their totals.
func (p *packing) orderBlobs() {
	smallest := make(map[*blob]int64, len(p.blobs))
	for _, b := range p.blobs {
		smallest[b] = slices.MinFunc(b.files, func(x, y tree.Entry) int { return cmp.Compare(x.Size, y.Size) }).Size
	}
	slices.SortStableFunc(p.blobs, func(a, b *blob) int { return cmp.Compare(smallest[a], smallest[b]) })
	var total int64
	for _, b := range p.blobs {
		total += b.Size
		for i := range b.copies {
			total += b.copies[i].Size
		}
		b.total = total
	}
}

// openFile opens a file that is still as it was listed.
func (p *Packed) openFile(e *tree.Entry) (*os.File, error) {
	f, err := collect.Open(collect.File{Root: p.dir, Name: e.Path})
	if collect.Shortage(err) {
		return nil, err
	} else if err != nil {
		return nil, errAltered
	}
	if info, err := f.Stat(); err != nil || info.Size() != e.Size || info.ModTime().UnixNano() != e.Modified {
		f.Close()
		return nil, errAltered
	}
	return f, nil
}

// read fills content, which has the file's size.
func (p *Packed) read(e *tree.Entry, content []byte) error {
	f, err := p.openFile(e)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := io.ReadFull(f, content); err != nil {
		return errAltered
	}
	return nil
}
