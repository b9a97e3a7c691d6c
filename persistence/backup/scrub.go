package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
)

// ScrubConfig configures [Scrub].
type ScrubConfig struct {
	Location
	// Dir is the data directory from which damaged pieces are repaired. If it is "", Scrub only reads: it takes no
	// lock and repairs nothing.
	Dir string
	Now func() time.Time // nil means time.Now
}

// ScrubResult reports the state of a location after a scrub.
type ScrubResult struct {
	Place    string `json:"place"`
	Backups  int    `json:"backups"`
	Pieces   int    `json:"pieces"`   // distinct pieces checked
	Repaired int    `json:"repaired"` // pieces that were damaged or missing, and are intact again
	// Damaged are the backups that cannot be restored in full, the oldest first.
	Damaged []DamagedBackup `json:"damaged"`
	Newest  string          `json:"newest"` // the name of the newest backup, damaged or not
	// Incomplete are the backups that left out files which were damaged in the data directory.
	Incomplete []DamagedBackup `json:"incomplete,omitempty"`
}

// DamagedBackup is a backup that cannot be restored in full.
type DamagedBackup struct {
	Name  string   `json:"name"`
	Files []string `json:"files"` // the damaged files; empty if the list of files itself is damaged
}

// Scrub reads every piece of every backup in a location and checks it against its hash. It
// stores a damaged piece again if the data directory still has the same content. Damage is
// reported in the result; an error means that the scrub could not finish.
func Scrub(ctx context.Context, conf ScrubConfig) (r ScrubResult, err error) {
	if conf.Now == nil {
		conf.Now = time.Now
	}
	s, err := conf.connect()
	if err != nil {
		return r, err
	}
	if err := s.mustExist(ctx); err != nil {
		return r, err
	}
	check, err := newChecker(s.backups())
	if err != nil {
		return r, err
	}
	defer check.unpack.Close()
	w := &scrubbing{check: check, dir: conf.Dir, result: &r, sources: make(map[string]map[source]bool)}
	r.Place = conf.Place
	if conf.Dir == "" {
		err = w.survey(ctx)
	} else {
		info, _ := newInfo(ctx, &Config{Dir: conf.Dir, Journal: journalFile, Now: conf.Now}) //nolint:errcheck // the other files can still repair pieces
		err = withLock(ctx, s, lineageOf(info), conf.Now, w.surveyAndRepair)
	}
	return r, err
}

// source maps a byte range of a blob to the file that it came from.
type source struct {
	part
	path     string
	at       int64 // the offset in the file
	database bool
}

// scrubbing is a scrub in progress.
type scrubbing struct {
	check   *checker
	dir     string
	result  *ScrubResult
	sources map[string]map[source]bool // the sources of each damaged blob, by hash
}

func (w *scrubbing) surveyAndRepair(ctx context.Context, l *lock) error {
	if err := w.survey(ctx); err != nil {
		return err
	}
	for _, sum := range slices.Sorted(maps.Keys(w.sources)) {
		if err := w.repair(ctx, sum); err != nil {
			return err
		}
	}
	if w.result.Repaired > 0 {
		if err := w.survey(ctx); err != nil {
			return err
		}
	}
	return l.confirm(ctx)
}

// survey checks all backups and fills in the result.
func (w *scrubbing) survey(ctx context.Context) error {
	names, err := lists(ctx, w.check.from)
	if err != nil {
		return err
	}
	r := w.result
	r.Backups, r.Damaged, r.Incomplete = 0, []DamagedBackup{}, nil
	for _, name := range names {
		files, omitted := []string{}, []string{}
		_, err := readList(ctx, w.check.from, name, func(e *entry) error {
			if e.omitted {
				omitted = append(omitted, e.Path)
			}
			ok, err := w.check.intact(ctx, e.Parts...)
			if !ok && err == nil {
				files = append(files, e.Path)
				w.noteSources(e)
			}
			return err
		})
		if len(files) > 0 && err == nil { // check that the backup still exists: a concurrent prune may have deleted its files
			_, err = w.check.from.get(ctx, name)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil && !errors.Is(err, errDamaged):
			return err
		case err != nil || len(files) > 0:
			r.Damaged = append(r.Damaged, DamagedBackup{backupName(name), files})
		}
		if len(omitted) > 0 {
			r.Incomplete = append(r.Incomplete, DamagedBackup{backupName(name), omitted})
		}
		r.Backups, r.Newest = r.Backups+1, backupName(name)
	}
	if r.Pieces = len(w.check.sizes); r.Backups == 0 {
		return entropy.Errorf(entropy.CodeNotFound, "no complete backup found in %s", r.Place).WithHint("make one with: entropy backup --to %s", r.Place)
	}
	return nil
}

func (w *scrubbing) noteSources(e *entry) {
	var at int64
	for _, p := range e.Parts {
		if w.check.sizes[p.Blob] < 0 && p.Off >= 0 && p.Len > 0 && p.Off <= maxBlob-p.Len && filepath.IsLocal(e.Path) {
			if w.sources[p.Blob] == nil {
				w.sources[p.Blob] = make(map[source]bool)
			}
			w.sources[p.Blob][source{p, e.Path, at, e.Database}] = true
		}
		at += p.Len
	}
}

// repair rebuilds a blob from the files that it came from, and stores it if its hash is right.
func (w *scrubbing) repair(ctx context.Context, sum string) error {
	var content []byte
	for s := range w.sources[sum] {
		if end := int(s.Off + s.Len); end > len(content) {
			content = append(content, make([]byte, end-len(content))...)
		}
	}
	for s := range w.sources[sum] {
		// One good source is enough for an unshared blob, but a pack of small files needs all of its sources.
		if s.read(ctx, w.dir, content[s.Off:s.Off+s.Len]) == nil && s.Len == int64(len(content)) && hashOf(content) == sum {
			break
		}
	}
	if hashOf(content) != sum {
		return ctx.Err()
	}
	t := w.check.from
	if err := t.put(ctx, blobName(sum), zstd.EncodeTo(nil, content)); err != nil {
		return err
	}
	if err := t.settle(ctx); err != nil {
		return err
	}
	_, err := w.check.read(ctx, sum)
	if errors.Is(err, errDamaged) {
		return notReadBack("a repaired piece")
	}
	if err == nil {
		w.result.Repaired++
	}
	return err
}

// read fills p from the source's offset in the current file.
func (s source) read(ctx context.Context, dir string, p []byte) (err error) {
	name := filepath.Join(dir, filepath.FromSlash(s.path))
	var from io.ReaderAt
	if s.database {
		d, err := openDatabase(ctx, name)
		if err != nil {
			return err
		}
		defer d.close() //nolint:errcheck // it was only read
		if s.at%d.page != 0 || s.Len%d.page != 0 {
			return errDamaged
		}
		from = d
	} else {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close() //nolint:errcheck // it was only read
		from = f
	}
	_, err = from.ReadAt(p, s.at)
	return err
}
