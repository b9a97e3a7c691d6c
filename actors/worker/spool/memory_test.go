package spool

import (
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

// memory is an in-memory disk. It logs every file operation, along with what the spool has acknowledged to its callers,
// so that a test can later simulate a power cut at any point in the log.
type memory struct {
	mu    sync.Mutex
	names map[string]*inode
	log   []deed

	broken bool          // every flush fails
	lying  bool          // flushes report success and do nothing
	begun  chan struct{} // if set, a data flush signals here when it begins
	finish chan struct{} // that flush then blocks until this channel is signaled
}

// inode holds a file's current content, including unflushed writes.
type inode struct{ content []byte }

// deed is one operation or acknowledgment in the disk's log.
type deed struct {
	kind     string
	name, to string
	file     *inode
	at       int64
	data     []byte
	begun    int  // for a flush: it makes the log entries before this index durable
	told     told // for an acknowledgment: what was acknowledged
}

var errPower = errors.New("the disk has failed")

func newMemory(content map[string][]byte) *memory {
	m := &memory{names: map[string]*inode{}}
	for name, b := range content {
		m.names[name] = &inode{b}
	}
	return m
}

// note appends d to the disk's log. The caller holds mu.
func (m *memory) note(d deed) { m.log = append(m.log, d) }

func (m *memory) read(name string) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.names[name] == nil {
		return nil, fs.ErrNotExist
	}
	return slices.Clone(m.names[name].content), nil
}

func (m *memory) open(name string) (file, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.names[name] == nil {
		return nil, fs.ErrNotExist
	}
	return &memoryFile{m, m.names[name]}, nil
}

func (m *memory) create(name string) (file, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := &inode{}
	m.names[name] = f
	m.note(deed{kind: "create", name: name, file: f})
	return &memoryFile{m, f}, nil
}

func (m *memory) rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.names[to] = m.names[from]
	delete(m.names, from)
	m.note(deed{kind: "rename", name: from, to: to})
	return nil
}

func (m *memory) remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.names, name)
	m.note(deed{kind: "remove", name: name})
	return nil
}

func (m *memory) syncDir(string) error { return m.flush(nil, m.now()) }

// flush makes the changes to f durable, up to the given log index. A nil f means the directory.
func (m *memory) flush(f *inode, before int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken {
		return errPower
	}
	if !m.lying {
		m.note(deed{kind: "flush", file: f, begun: before})
	}
	return nil
}

type memoryFile struct {
	m *memory
	f *inode
}

func (f *memoryFile) WriteAt(b []byte, at int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	d := deed{kind: "write", file: f.f, at: at, data: slices.Clone(b)}
	f.f.content = d.on(f.f.content)
	f.m.note(d)
	return len(b), nil
}

func (f *memoryFile) Truncate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	d := deed{kind: "truncate", file: f.f, at: size}
	f.f.content = d.on(f.f.content)
	f.m.note(d)
	return nil
}

func (f *memoryFile) Close() error               { return nil }
func (f *memoryFile) reserve(int64, int64) error { return errors.ErrUnsupported }

func (f *memoryFile) Sync() error { return f.m.flush(f.f, f.m.now()) }

func (f *memoryFile) syncData() error {
	before := f.m.now()
	if f.m.begun != nil {
		f.m.begun <- struct{}{}
		<-f.m.finish
	}
	return f.m.flush(f.f, before)
}

func (m *memory) now() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.log)
}

// on applies the logged write or truncation to the file content b, and returns the result.
func (d *deed) on(b []byte) []byte {
	end := d.at + int64(len(d.data))
	if more := end - int64(len(b)); more > 0 {
		b = append(b, make([]byte, more)...)
	}
	if d.kind == "truncate" {
		return b[:d.at]
	}
	copy(b[d.at:], d.data)
	return b
}

// cut returns a possible state of the disk after a power cut at the given log index. Flushed data survives. Any part of
// a file's later writes may survive: none, all, some writes, or some sectors of a write. Directory changes survive in
// order, up to a random point.
func (m *memory) cut(at int, rng *rand.Rand) *memory {
	durable := map[*inode]int{} // by file: the log index up to which it is durable; the nil key is the directory
	for _, d := range m.log[:at] {
		if d.kind == "flush" {
			durable[d.file] = max(durable[d.file], d.begun)
		}
	}
	names, content, fates := map[string]*inode{}, map[*inode][]byte{}, map[*inode]int{}
	changes := true
	for i, d := range m.log[:at] {
		switch d.kind {
		case "write", "truncate":
			if _, ok := fates[d.file]; !ok {
				fates[d.file] = rng.IntN(4)
			}
			if i < durable[d.file] {
				content[d.file] = d.on(content[d.file])
			} else {
				content[d.file] = d.perhaps(content[d.file], fates[d.file], rng)
			}
		case "create", "rename", "remove":
			if changes = changes && (i < durable[nil] || rng.IntN(2) == 0); !changes {
				continue
			}
			switch d.kind {
			case "create":
				names[d.name] = d.file
			case "rename":
				names[d.to] = names[d.name]
				fallthrough
			case "remove":
				delete(names, d.name)
			}
		}
	}
	left := map[string][]byte{}
	for name, f := range maps.All(names) {
		left[name] = content[f]
	}
	return newMemory(left)
}

// perhaps applies all, part or none of an unflushed write.
func (d *deed) perhaps(b []byte, fate int, rng *rand.Rand) []byte {
	const sector = 512
	switch {
	case fate == 0, fate > 1 && rng.IntN(2) == 0:
		return b
	case fate < 3 || d.kind == "truncate":
		return d.on(b)
	}
	for from := 0; from < len(d.data); {
		n := min(sector-int(d.at+int64(from))%sector, len(d.data)-from)
		if rng.IntN(4) > 0 {
			part := deed{kind: "write", at: d.at + int64(from), data: d.data[from : from+n]}
			b = part.on(b)
		}
		from += n
	}
	return b
}

func (f *memoryFile) isAt(name string) bool {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return f.m.names[name] == f.f
}
