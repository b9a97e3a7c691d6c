package checkpoint

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// segment is the location of one chunk in a checkpoint's files.
type segment struct {
	file   int
	offset int64
	piece
}

// plan divides a checkpoint into chunks that are already stored and new packs to upload.
type plan struct {
	*scanned
	send   [][]segment // the new packs
	upload int64       // total size of the new packs, in bytes
	kept   []jobs.CheckpointPart
	where  map[[sha256.Size]byte]jobs.Chunk // Chunk.Pack is an index into the concatenation of p.kept and p.send
}

// newPlan compares a checkpoint's chunk hashes with those of the previous checkpoint, which may be nil.
func newPlan(s *scanned, before *jobs.CheckpointManifest) *plan {
	p := &plan{scanned: s, where: make(map[[sha256.Size]byte]jobs.Chunk)}
	if before != nil {
		p.reuse(before)
	}
	var pack []segment
	size := 0
	flush := func() {
		if len(pack) > 0 {
			p.send, p.upload = append(p.send, pack), p.upload+int64(size)
			pack, size = nil, 0
		}
	}
	for i := range s.pieces {
		at := int64(0)
		for _, c := range s.pieces[i] {
			if _, ok := p.where[c.sum]; !ok {
				if size+int(c.size) > jobs.MaxCheckpointPack {
					flush()
				}
				p.where[c.sum] = jobs.Chunk{SHA256: c.sum, Pack: uint32(len(p.kept) + len(p.send)), Offset: uint32(size), Size: c.size}
				pack, size = append(pack, segment{i, at, c}), size+int(c.size)
			}
			at += int64(c.size)
		}
	}
	flush()
	return p
}

// reuse makes the plan refer to chunks that the previous checkpoint has already stored. If less than half of an old
// pack is still needed, its chunks are uploaded again instead, so that the pack can be deleted.
func (p *plan) reuse(before *jobs.CheckpointManifest) {
	old := make(map[[sha256.Size]byte]jobs.Chunk)
	for i := range before.Files {
		l := before.Files[i].Chunks
		for k := range l.Len() {
			c := l.At(k)
			old[c.SHA256] = c
		}
	}
	live := make([]int64, len(before.Packs))
	needed := make(map[[sha256.Size]byte]bool)
	for _, list := range p.pieces {
		for _, x := range list {
			if c, ok := old[x.sum]; ok && !needed[x.sum] {
				needed[x.sum] = true
				live[c.Pack] += int64(c.Size)
			}
		}
	}
	index := make(map[uint32]uint32)
	for i, n := range live {
		if n > 0 && 2*n >= before.Packs[i].Size {
			index[uint32(i)] = uint32(len(p.kept))
			p.kept = append(p.kept, before.Packs[i])
		}
	}
	for sum := range needed {
		c := old[sum]
		if to, ok := index[c.Pack]; ok {
			c.Pack = to
			p.where[sum] = c
		}
	}
}

// build reads the bytes of a new pack into buf. It checks every chunk again: the
// files may have changed since they were scanned.
func (p *plan) build(pack []segment, buf []byte) ([]byte, error) {
	buf = buf[:0]
	var f *os.File
	open := -1
	defer func() {
		if f != nil {
			f.Close()
		}
	}()
	for _, s := range pack {
		if open != s.file {
			if f != nil {
				f.Close()
			}
			var err error
			if f, _, err = p.openFile(s.file); err != nil {
				f = nil
				return nil, err
			}
			open = s.file
		}
		from := len(buf)
		buf = buf[:from+int(s.size)]
		if _, err := f.ReadAt(buf[from:], s.offset); err != nil && err != io.EOF {
			return nil, unreadable(p.Files[s.file].Path, err)
		}
		if sha256.Sum256(buf[from:]) != s.sum {
			return nil, p.changed(s.file)
		}
	}
	return buf, nil
}

// manifest builds the checkpoint's manifest. The argument sent identifies the uploaded packs, in the order of p.send.
func (p *plan) manifest(sent []jobs.CheckpointPart) (*jobs.CheckpointManifest, error) {
	if len(sent) != len(p.send) {
		return nil, fmt.Errorf("%d packs of %d were sent", len(sent), len(p.send))
	}
	m := p.CheckpointManifest
	m.Files = append([]jobs.CheckpointFile{}, p.Files...)
	m.Packs = append(append([]jobs.CheckpointPart{}, p.kept...), sent...)
	for i, list := range p.pieces {
		for _, x := range list {
			m.Files[i].Chunks = m.Files[i].Chunks.Append(p.where[x.sum])
		}
	}
	return &m, nil
}

func partOf(b []byte) jobs.CheckpointPart {
	sum := sha256.Sum256(b)
	return jobs.CheckpointPart{SHA256: hex.EncodeToString(sum[:]), Size: int64(len(b))}
}
