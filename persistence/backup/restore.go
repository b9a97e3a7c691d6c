package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/persistence"
)

// RestoreConfig configures [Restore]. Place and Dir are required.
type RestoreConfig struct {
	Location
	Name string // the backup's name, as in [Info]; "" means the newest
	Dir  string // new, empty, or left by a restore that did not finish
	// Finish, if not nil, runs when all files are written and before a control plane can start
	// on Dir. Until then the journal has a temporary path. Finish may add to r.Damaged, and
	// raises r.Epoch if it promotes the journal. An error from it fails the restore.
	Finish func(ctx context.Context, journal string, r *Restored) error
}

// Restored describes the outcome of a restore.
type Restored struct {
	Info
	Files   int      `json:"files"` // restored intact
	Bytes   int64    `json:"bytes"` // total size of those files
	Damaged []Damage `json:"damaged,omitempty"`
	// Warnings are problems that did not affect the restored files.
	Warnings []string `json:"warnings,omitempty"`
	// Epoch is the highest journal epoch among the location's backups and earlier restores.
	Epoch uint64 `json:"-"`
	// Usable reports whether the directory was kept. If Damaged is not empty, it is only partly restored.
	Usable bool `json:"-"`
}

// Damage names a file that could not be restored intact. The file is left out, unless it is
// the journal, from which [journal.Repair] can still salvage events.
type Damage struct {
	Path   string `json:"path"` // slash-separated, relative to the data directory
	Reason string `json:"reason"`
}

// Restore writes the files of a backup into a directory and checks each piece against its
// hash. If some files are damaged, it keeps the others and returns both a usable result and an
// error with CodeConflict. After any other error it removes what it wrote. If it is killed, no
// control plane starts on the directory, and the next restore into it starts over.
func Restore(ctx context.Context, conf RestoreConfig) (r Restored, err error) {
	t, err := conf.open(ctx)
	if err != nil {
		return r, err
	}
	names, err := lists(ctx, t)
	if err != nil {
		return r, err
	}
	if len(names) == 0 {
		return r, entropy.Errorf(entropy.CodeNotFound, "no complete backup found in %s", conf.Place)
	}
	list := names[len(names)-1]
	if conf.Name != "" {
		list = listName(conf.Name)
	}
	if r.Epoch, err = highestEpoch(ctx, t, names); err != nil {
		return r, err
	}
	into, err := openSite(conf.Dir)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, into.close(r.Usable)) }()
	w := &restoring{ctx: ctx, conf: &conf, from: t, list: list, into: into, result: &r, bad: make(map[string]string)}
	if err := w.run(); err != nil {
		return r, err
	}
	r.Usable = true
	return r, r.incomplete(&conf)
}

// incomplete returns the error of a partial restore, or nil.
func (r *Restored) incomplete(conf *RestoreConfig) error {
	if len(r.Damaged) == 0 {
		return nil
	}
	err := entropy.Errorf(entropy.CodeConflict, "backup %s is damaged: %d of its %d files could not be restored intact, the first is %s",
		r.Name, len(r.Damaged), r.Files+len(r.Damaged), r.Damaged[0].Path)
	for _, d := range r.Damaged {
		if d.Path == journalFile {
			return err.WithHint("restore another backup into a new directory with --at (see entropy backup ls %s), or salvage the journal with: "+
				"entropy repair --data %s", conf.Place, conf.Dir)
		}
	}
	return err.WithHint("the other files are in %s; "+
		"to recover the damaged ones, restore another backup into a second directory with --at (see entropy backup ls %s) and copy them over", conf.Dir, conf.Place)
}

// restoring is a restore in progress.
type restoring struct {
	ctx    context.Context
	conf   *RestoreConfig
	from   target
	list   string // the backup's list of files
	into   *site
	result *Restored
	unpack *zstd.Decoder
	sum    string // the hash of the cached blob; small files that share a blob are listed consecutively
	blob   []byte
	bad    map[string]string // maps each damaged blob's hash to a description of the damage
}

func (w *restoring) run() (err error) {
	if w.unpack, err = zstd.NewReader(nil); err != nil {
		return err
	}
	defer w.unpack.Close()
	w.result.Info, err = readList(w.ctx, w.from, w.list, w.file)
	if errors.Is(err, fs.ErrNotExist) && w.result.Name == "" {
		return entropy.Errorf(entropy.CodeNotFound, "backup %s not found in %s", w.conf.Name, w.conf.Place).
			WithHint("list them with: entropy backup ls %s", w.conf.Place)
	}
	if err != nil {
		return err
	}
	known := w.result.Epoch
	if w.conf.Finish != nil {
		if err := w.conf.Finish(w.ctx, w.into.path(journalFile), w.result); err != nil {
			return err
		}
	}
	if w.result.Epoch > known {
		if err := recordEpoch(w.ctx, w.from, w.result.Epoch); err != nil {
			w.result.Warnings = append(w.result.Warnings, fmt.Sprintf("cannot record this restore in %s (%v); if you restore from there again, "+
				"the control plane will stop at the first worker's call until you run entropy promote --old-is-dead", w.conf.Place, err))
		}
	}
	return w.into.commit(w.ctx)
}

// file restores one file, or records why it cannot.
func (w *restoring) file(e *entry) error {
	if !filepath.IsLocal(filepath.FromSlash(e.Path)) {
		return entropy.Errorf(entropy.CodeInvalid, "the backup lists a file outside its directory: %.200q", e.Path)
	}
	if e.Path == persistence.LockFile {
		return nil
	}
	if e.omitted {
		w.result.Damaged = append(w.result.Damaged, Damage{e.Path, "it was left out because it was already damaged or missing in the data directory"})
		return nil
	}
	name := w.into.path(e.Path)
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return w.into.fault(err)
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fs.FileMode(e.Mode).Perm())
	if err != nil {
		return w.into.fault(err)
	}
	damage, err := w.copy(f, e)
	if err = errors.Join(err, w.into.fault(f.Close())); err != nil {
		return err
	}
	if damage == "" {
		w.result.Files++
		w.result.Bytes += e.Size
		return nil
	}
	w.result.Damaged = append(w.result.Damaged, Damage{e.Path, damage})
	if e.Path == journalFile {
		return nil
	}
	return os.Remove(name)
}

// copy writes the intact pieces of a file and leaves zeros in place of the others. It returns
// the first damage that it found.
func (w *restoring) copy(f *os.File, e *entry) (first string, err error) {
	var size int64
	for i, p := range e.Parts {
		content, damage, err := w.piece(p)
		switch {
		case err != nil:
			return "", err
		case damage != "" && i == 0 && e.Path == journalFile: // the journal's first piece has its schema, without which nothing can be salvaged
			return "", entropy.Errorf(entropy.CodeConflict, "the backup's journal is damaged: %s", damage).
				WithHint("choose another backup with --at; list them with: entropy backup ls %s", w.conf.Place)
		case first == "":
			first = damage
		}
		if _, err := f.WriteAt(content, size); err != nil {
			return "", w.into.fault(err)
		}
		size += max(0, p.Len)
	}
	return first, w.into.fault(f.Truncate(size))
}

// piece returns a part's content, or a description of its damage. An error means that the location is unreadable,
// not that the backup is damaged.
func (w *restoring) piece(p part) (content []byte, damage string, err error) {
	if err := w.ctx.Err(); err != nil {
		return nil, "", err
	}
	if !core.ValidSHA256(p.Blob) {
		return nil, fmt.Sprintf("%.80q is not a valid content hash", p.Blob), nil
	}
	if p.Blob != w.sum && w.bad[p.Blob] == "" {
		if err := w.load(p.Blob); err != nil {
			return nil, "", entropy.Errorf(entropy.CodeUnavailable, "cannot read from %s: %v", w.conf.Place, err).
				WithHint("this does not mean that the backup is damaged; run the command again when the location is readable")
		}
	}
	switch why := w.bad[p.Blob]; {
	case why != "":
		return nil, blobName(p.Blob) + " " + why, nil
	case p.Off < 0 || p.Len < 0 || p.Off+p.Len > int64(len(w.blob)):
		return nil, blobName(p.Blob) + " is too short", nil
	}
	return w.blob[p.Off : p.Off+p.Len], "", nil
}

// load reads a blob into w.blob, or notes its damage in w.bad.
func (w *restoring) load(sum string) error {
	w.sum = ""
	small, err := w.from.get(w.ctx, blobName(sum))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		w.bad[sum] = "is missing"
		return w.reachable() // an unmounted disk gives the same error
	case errors.Is(err, syscall.EIO):
		w.bad[sum] = "cannot be read: input/output error"
		return w.reachable() // a file server that is down gives the same error
	case errors.Is(err, errDamaged):
		w.bad[sum] = "cannot be decrypted"
		return nil
	case err != nil:
		return err
	}
	w.blob, err = w.unpack.DecodeAll(small, w.blob[:0])
	if digest := sha256.Sum256(w.blob); err != nil || hex.EncodeToString(digest[:]) != sum {
		w.bad[sum] = "does not match its checksum"
	} else {
		w.sum = sum
	}
	return nil
}

// reachable returns an error if the whole backup is unavailable, because its disk was unmounted, or it was pruned.
func (w *restoring) reachable() error {
	names, err := lists(w.ctx, w.from)
	if err == nil && !slices.Contains(names, w.list) {
		err = fmt.Errorf("%s is no longer there", w.list)
	}
	return err
}
