// Package tree defines the format of a directory that is shipped with a job, and copies its files on a worker.
//
// A tree is a manifest and the blobs that it lists. Small files are concatenated into packs, so
// that thousands of them cost a few requests and flushes. A large file is a blob of its own.
// The manifest is text, and its SHA-256 names the tree:
//
//	entropy-tree 1
//	b SHA256 SIZE                          a blob; they are numbered from 0
//	d PATH                                 a directory, before everything in it
//	f MODE SIZE SHA256 BLOB OFFSET PATH    a file; MODE is octal, and an empty file has BLOB -1
//	l PATH NUL TARGET                      a symbolic link
package tree

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const header = "entropy-tree 1\n"

// Sizes in bytes.
const (
	MaxManifest = 64 << 20
	LargeFile   = 1 << 20 // a file of at least this size is not packed
	MaxPack     = 4 << 20
)

// The kinds of entries.
const (
	Dir  = 'd'
	File = 'f'
	Link = 'l'
)

// Blob is a unit of stored content: either one large file, or a pack of concatenated small files.
type Blob struct {
	SHA256 string
	Size   int64
}

// Entry is a file, a directory or a link.
type Entry struct {
	Kind   byte
	Path   string // relative, slash-separated
	Mode   uint32 // permission bits of a file
	Size   int64
	SHA256 string
	Blob   int // index into Manifest.Blobs; -1 for an empty file
	Offset int64
	Target string // the target of a symlink

	Modified int64 // of a file or directory, in nanoseconds since 1970; 0 if unknown. See [Manifest.EncodeTimes].
}

// Manifest lists a tree.
//
// Invariant, checked by [Parse]: paths are local and unique, and the parent of each entry is an
// earlier entry of kind Dir. No path therefore leads through a link.
type Manifest struct {
	Blobs   []Blob
	Entries []Entry
}

// Sum returns the SHA-256 of b in hex.
func Sum(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// Encode returns the text of the manifest.
func (m *Manifest) Encode() []byte {
	b := append(make([]byte, 0, 128*(len(m.Entries)+len(m.Blobs))), header...)
	number := func(n int64, base int) { b = append(strconv.AppendInt(b, n, base), ' ') }
	for _, blob := range m.Blobs {
		b = fmt.Appendf(b, "b %s %d\n", blob.SHA256, blob.Size)
	}
	for i := range m.Entries {
		e := &m.Entries[i]
		b = append(b, e.Kind, ' ')
		if e.Kind == File {
			number(int64(e.Mode), 8)
			number(e.Size, 10)
			b = append(append(b, e.SHA256...), ' ')
			number(int64(e.Blob), 10)
			number(e.Offset, 10)
		}
		b = append(b, e.Path...)
		if e.Kind == Link {
			b = append(append(b, 0), e.Target...)
		}
		b = append(b, '\n')
	}
	return b
}

// Read reads a manifest and verifies its hash. It returns CodeInvalid if the content is not a valid manifest.
func Read(r io.Reader, sum string) (*Manifest, error) {
	b, err := io.ReadAll(io.LimitReader(r, MaxManifest+1))
	if err != nil {
		return nil, fmt.Errorf("read the manifest of a tree: %w", err)
	}
	if len(b) <= MaxManifest && Sum(b) != sum {
		return nil, fmt.Errorf("the manifest of tree %.12s is damaged", sum)
	}
	return Parse(b)
}

// Parse decodes and validates a manifest from an untrusted source. Its errors have CodeInvalid.
func Parse(b []byte) (*Manifest, error) { return ParseSome(b, nil) }

// ParseSome is like [Parse] for a manifest that is known to be valid. Unless wanted is nil, it returns only the entries whose
// paths that accepts, which is much faster.
func ParseSome(b []byte, wanted func(path string) bool) (*Manifest, error) {
	text, ok := strings.CutPrefix(string(b), header)
	lines := strings.Count(text, "\n")
	switch {
	case !ok:
		return nil, entropy.Errorf(entropy.CodeInvalid, "the content is not the manifest of a tree")
	case len(b) > MaxManifest || lines > 2*jobs.MaxTreeEntries:
		return nil, entropy.Errorf(entropy.CodeInvalid, "the manifest is too large: a tree has at most %d entries, listed in %d bytes",
			jobs.MaxTreeEntries, MaxManifest)
	}
	if wanted != nil {
		lines = 0
	}
	p := parser{Manifest: &Manifest{Entries: make([]Entry, 0, lines)}, kinds: make(map[string]byte, lines), partial: wanted != nil}
	n := 1
	for line := range strings.Lines(text) {
		if n++; wanted != nil && line[0] != 'b' && !wanted(pathOf(line)) {
			continue
		}
		if err := p.addLine(line); err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "invalid tree: line %d of its manifest: %v", n, err)
		}
	}
	return p.Manifest, nil
}

// pathOf returns the path in the line of an entry.
func pathOf(line string) string {
	kind, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
	for i := 0; kind == string(File) && i < 5; i++ {
		_, rest, _ = strings.Cut(rest, " ")
	}
	rest, _, _ = strings.Cut(rest, "\x00")
	return rest
}

type parser struct {
	*Manifest
	kinds   map[string]byte // by path
	partial bool            // parents may be left out
}

var errSyntax = errors.New("syntax error")

func (p *parser) addLine(line string) error {
	if len(line) < 4 || line[1] != ' ' || line[len(line)-1] != '\n' {
		return errSyntax
	}
	e, rest := Entry{Kind: line[0]}, line[2:len(line)-1]
	switch e.Kind {
	case 'b':
		sum, text, _ := strings.Cut(rest, " ")
		size, err := strconv.ParseInt(text, 10, 64)
		if err != nil || size < 0 || !core.ValidSHA256(sum) {
			return errSyntax
		}
		p.Blobs = append(p.Blobs, Blob{sum, size})
		return nil
	case Dir:
		e.Path = rest
	case Link:
		if e.Path, e.Target, _ = strings.Cut(rest, "\x00"); e.Target == "" || len(e.Target) > 4095 || strings.Contains(e.Target, "\x00") {
			return errors.New("invalid link target")
		}
	case File:
		if err := p.parseFile(&e, rest); err != nil {
			return err
		}
	default:
		return errSyntax
	}
	return p.addEntry(&e)
}

func (p *parser) parseFile(e *Entry, rest string) error {
	field := func() (f string) { f, rest, _ = strings.Cut(rest, " "); return f }
	var bad error
	number := func(base, bits int) int64 {
		n, err := strconv.ParseInt(field(), base, bits)
		bad = cmp.Or(bad, err)
		return n
	}
	mode := number(8, 10)
	e.Size = number(10, 64)
	e.SHA256 = field()
	e.Blob = int(number(10, 32))
	e.Offset = number(10, 64)
	e.Mode, e.Path = uint32(mode), rest
	switch {
	case bad != nil || mode < 0 || e.Size < 0 || e.Offset < 0 || !core.ValidSHA256(e.SHA256):
		return errSyntax
	case e.Size == 0 && e.Blob == -1:
		return nil
	case e.Blob < 0 || e.Blob >= len(p.Blobs) || e.Offset > p.Blobs[e.Blob].Size-e.Size:
		return errors.New("the file lies outside its blob")
	case p.Blobs[e.Blob].Size > MaxPack && e.Size != p.Blobs[e.Blob].Size:
		return errors.New("the pack is too large")
	}
	return nil
}

func (p *parser) addEntry(e *Entry) error {
	slash := strings.LastIndexByte(e.Path, '/')
	switch {
	case !jobs.LocalPath(e.Path):
		return fmt.Errorf("%.80q is not a path inside the tree", e.Path)
	case p.kinds[e.Path] != 0:
		return fmt.Errorf("%.80q is listed twice", e.Path)
	case slash >= 0 && p.kinds[e.Path[:slash]] != Dir && !p.partial:
		return fmt.Errorf("the parent of %.80q is not a directory of the tree", e.Path)
	case len(p.Entries) == jobs.MaxTreeEntries:
		return fmt.Errorf("a tree has at most %d entries", jobs.MaxTreeEntries)
	}
	p.kinds[e.Path] = e.Kind
	p.Entries = append(p.Entries, *e)
	return nil
}

// Totals returns the number of files and their bytes.
func (m *Manifest) Totals() (files int, size int64) {
	for i := range m.Entries {
		if e := &m.Entries[i]; e.Kind == File {
			files, size = files+1, size+e.Size
		}
	}
	return files, size
}

// Inputs returns the files as a job's spec would list them.
func (m *Manifest) Inputs() (files []entropy.Input) {
	for i := range m.Entries {
		if e := &m.Entries[i]; e.Kind == File {
			files = append(files, entropy.Input{Path: e.Path, SHA256: e.SHA256, Size: e.Size, Mode: e.Mode})
		}
	}
	return files
}

// AddTreeWithin is like [Manifest.AddTree], but returns CodeInvalid if the result would be too large.
func AddTreeWithin(m *Manifest, dir string, other *Manifest) error {
	if err := checkRoom(dir, len(m.Entries)+len(other.Entries)+1, m.minSize()+other.minSize()+len(dir)*len(other.Entries)); err != nil {
		return err
	}
	m.AddTree(dir, other)
	return nil
}

// AddTree adds the entries of another tree under the directory dir.
func (m *Manifest) AddTree(dir string, other *Manifest) {
	first := len(m.Blobs)
	m.Blobs = append(m.Blobs, other.Blobs...)
	m.Entries = append(m.Entries, Entry{Kind: Dir, Path: dir})
	for _, e := range other.Entries {
		if e.Path = dir + "/" + e.Path; e.Kind == File && e.Blob >= 0 {
			e.Blob += first
		}
		m.Entries = append(m.Entries, e)
	}
}

// minSize returns a lower bound on the length of the encoded manifest.
func (m *Manifest) minSize() int {
	size := 2 * sha256.Size * len(m.Blobs)
	for i := range m.Entries {
		e := &m.Entries[i]
		size += len(e.Path) + len(e.SHA256) + len(e.Target)
	}
	return size
}

// checkRoom returns an error if adding the named input gives a manifest too many entries or bytes.
func checkRoom(name string, entries, size int) error {
	if entries <= jobs.MaxTreeEntries && size <= MaxManifest {
		return nil
	}
	return entropy.Errorf(entropy.CodeInvalid, "with %.80q, the job's inputs exceed the limit of %d entries, listed in %d MiB; pack them into an archive",
		name, jobs.MaxTreeEntries, MaxManifest>>20)
}

// AddInputs adds input files, each as a separate blob, together with their parent directories. It does not check them:
// pass the encoded result through [Parse].
func (m *Manifest) AddInputs(inputs []entropy.Input) {
	_ = m.addInputs(inputs, func(string, int, int) error { return nil }) // only the check can fail
}

// AddInputsWithin is like [Manifest.AddInputs], but stops with CodeInvalid once the manifest is too large.
func AddInputsWithin(m *Manifest, inputs []entropy.Input) error {
	return m.addInputs(inputs, checkRoom)
}

func (m *Manifest) addInputs(inputs []entropy.Input, check func(name string, entries, size int) error) error {
	size := m.minSize()
	dirs, blobs := map[string]bool{".": true, "/": true}, make(map[Blob]int)
	var addDir func(dir string)
	addDir = func(dir string) {
		if !dirs[dir] {
			dirs[dir], size = true, size+len(dir)
			addDir(path.Dir(dir))
			m.Entries = append(m.Entries, Entry{Kind: Dir, Path: dir})
		}
	}
	for _, in := range inputs {
		size += len(in.Path)
		if err := check(in.Path, len(m.Entries), size); err != nil {
			return err
		}
		if in.Dir {
			addDir(in.Path)
			continue
		}
		addDir(path.Dir(in.Path))
		blob := Blob{in.SHA256, in.Size}
		if _, ok := blobs[blob]; !ok {
			blobs[blob], m.Blobs = len(m.Blobs), append(m.Blobs, blob)
		}
		m.Entries = append(m.Entries, Entry{Kind: File, Path: in.Path, Mode: cmp.Or(in.Mode, 0o644), Size: in.Size, SHA256: in.SHA256, Blob: blobs[blob]})
	}
	return nil
}

// Store opens content by its hash.
type Store interface {
	Open(sha256 string) (io.ReadSeekCloser, int64, error)
}

// Stored reads the manifest with the given hash from store, and validates it.
func Stored(store Store, sum string) (*Manifest, error) {
	r, _, err := store.Open(sum)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return Read(r, sum)
}

// StoredBlobs is like [Stored], but returns only the manifest's blobs.
func StoredBlobs(store Store, sum string) ([]Blob, error) {
	m, err := Stored(store, sum)
	if err != nil {
		return nil, err
	}
	for i := range m.Blobs {
		m.Blobs[i].SHA256 = strings.Clone(m.Blobs[i].SHA256) // copy, so that the hashes do not keep the whole manifest in memory
	}
	return m.Blobs, nil
}
