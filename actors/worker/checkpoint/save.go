package checkpoint

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Config identifies the assignment whose checkpoints are saved or restored, and its directories.
type Config struct {
	Dir          Dir
	JobID        entropy.JobID
	AssignmentID entropy.AssignmentID
	Logger       *slog.Logger

	// Partial is a private directory, on the file system of Dir, in which [Restore] keeps an interrupted download for
	// its next call. If it is "", every call starts from the beginning.
	Partial string
	// Reserve sets disk space aside for a restore until release is called, and may evict other files for that. It may be nil.
	Reserve func(size int64) (release func(), err error)
}

// Result is the outcome of [Saver.Save].
type Result int

// The possible results of [Saver.Save].
const (
	Nothing Result = iota // no checkpoint was saved
	Saved                 // the checkpoint was committed
	Refused               // the checkpoint was rejected permanently; the job and the control plane were told why
	Over                  // the assignment may no longer save checkpoints
)

// Saver saves the checkpoints of one assignment, one at a time. Its methods may be
// called from any goroutine.
type Saver struct {
	conf Config
	mu   sync.Mutex // held during Save
	base *base      // the previous checkpoint; nil until it is loaded

	unsaved atomic.Pointer[string] // see Unsaved
	refusal atomic.Pointer[string] // see Notes
	split   atomic.Pointer[string] // see Notes

	waiting      string // the entry that the job is still writing
	waitingSince time.Time
	complained   bool   // the delay caused by that entry has been reported
	delayed      string // the entry that has already been reported as waiting for disk space

	settings   settings
	step       uint64           // step number of the shard being saved
	advice     jobs.ShardAdvice // the control plane's latest reply about that shard
	lastStatus string           // the last line written to the status file

	outdated context.Context     // canceled once the job has exited with a newer checkpoint than the one being uploaded
	outdate  *context.CancelFunc // a pointer, so that Saver stays comparable

	readyMu sync.Mutex
	readyAt time.Time // see LastReady
}

// New returns a Saver. It does no I/O.
func New(conf Config) *Saver {
	conf.Logger = cmp.Or(conf.Logger, slog.New(slog.DiscardHandler))
	conf.Logger = conf.Logger.With(slog.String("job_id", string(conf.JobID)), slog.String("assignment_id", string(conf.AssignmentID)))
	outdated, outdate := context.WithCancel(context.Background())
	return &Saver{conf: conf, outdated: outdated, outdate: &outdate}
}

// settleLimit is how long an entry of ready/ may be open for writing before that
// is reported.
const settleLimit = 30 * time.Second

// Save uploads the newest entry of ready/, or resumes an unfinished upload if there is no newer entry.
// Set final once the job's processes have exited; entries are then assumed to be complete.
// A final Save interrupts the upload of an older checkpoint, except that of a shard, which the other members may need.
// After an error, call Save again; large packs that the control plane already has are not sent again.
func (s *Saver) Save(ctx context.Context, remote jobs.CheckpointService, final bool) (Result, error) {
	if final && s.conf.Dir.hasReady() && s.conf.Dir.loadSettings().Shards == 0 {
		(*s.outdate)()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !final {
		defer context.AfterFunc(s.outdated, cancel)()
	}
	if !final && s.outdated.Err() != nil {
		return Nothing, nil
	}
	result, err := s.saveNext(ctx, remote, final)
	if err != nil && !final && s.outdated.Err() != nil {
		return Nothing, nil
	}
	s.noteOutcome(result, err)
	return result, err
}

// saveNext does the work of Save. The caller holds mu.
func (s *Saver) saveNext(ctx context.Context, remote jobs.CheckpointService, final bool) (Result, error) {
	if s.base == nil {
		b := s.conf.Dir.loadBase()
		s.base = &b
	}
	if !s.conf.Dir.Enabled() { // the job has not started yet
		return Nothing, nil
	}
	if s.settings.MaxSize == 0 {
		if err := readJSON(s.conf.Dir.settings(), new(settings)); system.Shortage(err) { // do not cache the defaults because of a transient error
			return Nothing, err
		}
		s.settings = s.conf.Dir.loadSettings()
	}
	if s.settings.Shards > 0 {
		return s.saveShard(ctx, remote, final)
	}
	name, err := s.next(ctx, remote, final)
	if name == "" || err != nil {
		return Nothing, err
	}
	var partial error
	if !final { // after a batch job exits, its working files are saved with the artifacts instead
		partial = s.conf.Dir.addDirectory(name, s.settings.MaxSize)
	}
	if err = s.save(ctx, remote, name); err == nil && partial != nil {
		_ = s.refuse(ctx, remote, name, "it was saved without the shipped directory: "+partial.Error()) // the status file reports it too
		s.setStatus("saved %s as %d, without the shipped directory: %v", name, s.base.Seq, partial)
	} else if err == nil {
		s.setStatus("saved %s as %d", name, s.base.Seq)
	}
	return s.conclude(ctx, remote, name, err)
}

// conclude maps the error of a save to a Result, and removes the entry unless a retry could succeed.
func (s *Saver) conclude(ctx context.Context, remote jobs.CheckpointService, name string, err error) (Result, error) {
	if no, ok := errors.AsType[*refused](err); ok {
		err = s.refuse(ctx, remote, name, no.why)
		if err == nil || entropy.ErrorCode(err) == entropy.CodeInvalid {
			return Refused, s.conf.Dir.discardTaken()
		}
	}
	if entropy.ErrorCode(err) == entropy.CodeDiskFull && s.delayed != name { // the entry stays for the next try
		if s.refuse(ctx, remote, name, err.Error()+"; the worker keeps trying") == nil {
			s.delayed = name
		}
	}
	if over(err) {
		return Over, s.conf.Dir.discardTaken()
	}
	if err != nil {
		return Nothing, err
	}
	return Saved, s.conf.Dir.discardTaken()
}

// over reports whether err means that the assignment may no longer save checkpoints.
func over(err error) bool {
	switch entropy.ErrorCode(err) {
	case entropy.CodeSuperseded, entropy.CodeForbidden, entropy.CodeNotFound:
		return true
	}
	return false
}

// next takes the newest completely written entry and returns its name, or "" if there is nothing to save.
// It considers older entries too, so that a job that writes checkpoints continuously still gets some saved.
func (s *Saver) next(ctx context.Context, remote jobs.CheckpointService, final bool) (string, error) {
	d := s.conf.Dir
	names, err := d.readyEntries()
	if err != nil {
		return "", err
	}
	s.noteReady(names)
	now := time.Now()
	for i, name := range names {
		if final || d.settled(name, now) {
			s.waiting = ""
			if err := d.take(name); err != nil {
				return "", fmt.Errorf("take checkpoint: %w", err)
			}
			s.noteDropped(name, names[i+1:])
			return name, d.drop(names[i+1:])
		}
	}
	if len(names) == 0 {
		s.waiting = ""
	} else if name := names[0]; s.waiting != name {
		s.waiting, s.waitingSince, s.complained = name, now, false
	} else if !s.complained && now.Sub(s.waitingSince) > settleLimit {
		s.complained = true
		return "", s.refuse(ctx, remote, name,
			fmt.Sprintf("ready/%s is still being written, %s after it appeared: write it elsewhere and rename it into ready/ when it is done", name, settleLimit))
	}
	return d.taken(), nil
}

// refuse reports a rejected checkpoint to the job, the log and the control plane.
func (s *Saver) refuse(ctx context.Context, remote jobs.CheckpointService, name, why string) error {
	s.conf.Logger.Warn("cannot save a checkpoint", slog.String("checkpoint", name), slog.String("why", why))
	s.noteRefusal(name, why)
	return remote.OfferCheckpoint(ctx, jobs.CheckpointOffer{JobID: s.conf.JobID, AssignmentID: s.conf.AssignmentID, Refused: why})
}

func (s *Saver) setStatus(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if line == s.lastStatus && s.settings.Shards > 0 { // a waiting shard would rewrite the status five times a second
		return
	}
	s.lastStatus = line
	if err := s.conf.Dir.writeStatus(line); err != nil {
		s.conf.Logger.Warn("cannot report a checkpoint's status to the job", slog.Any("error", err))
	}
}

// maxRounds limits the retries of a commit that reports missing parts or a sequence conflict.
const maxRounds = 4

// save scans the entry in entryDir, uploads its new chunks and commits it.
func (s *Saver) save(ctx context.Context, remote jobs.CheckpointService, name string) error {
	began := time.Now()
	before := s.base.Manifest
	average := 0
	if before != nil {
		average = before.ChunkSize
	}
	entry, err := scan(ctx, s.conf.Dir.entry(), name, s.conf.Dir.owner(), s.settings, average)
	if err != nil {
		return err
	}
	defer entry.root.Close()
	for range maxRounds {
		var missing []string
		p := newPlan(entry, before)
		if missing, err = s.send(ctx, remote, p); err != nil {
			return asRefusal(err)
		}
		if len(missing) == 0 {
			s.conf.Logger.Info("checkpoint saved", slog.String("checkpoint", name), slog.Uint64("seq", s.base.Seq),
				slog.Int64("bytes", entry.Size()), slog.Int64("sent", p.upload), slog.Duration("took", time.Since(began)))
			return nil
		}
		if slices.ContainsFunc(p.kept, func(k jobs.CheckpointPart) bool { return slices.Contains(missing, k.SHA256) }) {
			s.conf.Logger.Warn("parts of the previous checkpoint are missing; uploading everything again")
			before = nil
		}
	}
	return refuse("its parts are still missing after repeated uploads")
}

// asRefusal converts a permanent rejection by the control plane into a *refused error.
func asRefusal(err error) error {
	switch entropy.ErrorCode(err) {
	case entropy.CodeTooLarge, entropy.CodeInvalid:
		if e, ok := errors.AsType[*entropy.Error](err); ok {
			return refuse("%s", e.Error())
		}
	}
	return err
}

// send uploads the new packs and the manifest, and commits. It returns the parts that the control plane reports
// as missing.
func (s *Saver) send(ctx context.Context, remote jobs.CheckpointService, p *plan) (missing []string, err error) {
	offer := jobs.CheckpointOffer{JobID: s.conf.JobID, AssignmentID: s.conf.AssignmentID, Size: p.Size(), Upload: p.upload}
	if err := remote.OfferCheckpoint(ctx, offer); err != nil {
		return nil, err
	}
	sent := make([]jobs.CheckpointPart, 0, len(p.send))
	buf := make([]byte, jobs.MaxCheckpointPack)
	for _, pack := range p.send {
		b, err := p.build(pack, buf)
		if err != nil {
			return nil, err
		}
		sent = append(sent, partOf(b))
		if err := s.put(ctx, remote, sent[len(sent)-1], b); err != nil {
			return nil, err
		}
	}
	m, err := p.manifest(sent)
	if err != nil {
		return nil, err
	}
	b, part, err := m.Encode()
	if err != nil {
		return nil, err
	}
	if err := s.put(ctx, remote, part, b); err != nil {
		return nil, err
	}
	return s.commit(ctx, remote, m, part, p.upload+part.Size)
}

func (s *Saver) put(ctx context.Context, remote jobs.CheckpointService, part jobs.CheckpointPart, b []byte) error {
	return remote.PutCheckpointPart(ctx, jobs.CheckpointUpload{JobID: s.conf.JobID,
		AssignmentID: s.conf.AssignmentID, CheckpointPart: part}, bytes.NewReader(b))
}

// commit makes the checkpoint the job's newest, and lets the next checkpoint reuse its chunks. If its sequence number
// is already taken, by an earlier commit whose reply was lost, it tries the next number.
func (s *Saver) commit(ctx context.Context, remote jobs.CheckpointService,
	m *jobs.CheckpointManifest, part jobs.CheckpointPart, sent int64) (missing []string, err error) {
	if s.settings.Shards > 0 {
		if missing, err = s.commitShard(ctx, remote, jobs.CheckpointCommit{Manifest: part, Uploaded: sent}); err == nil && len(missing) == 0 {
			s.buildOn(s.step, m)
		}
		return missing, err
	}
	for range maxRounds {
		c := jobs.CheckpointCommit{JobID: s.conf.JobID, AssignmentID: s.conf.AssignmentID, Seq: s.base.Seq + 1, Manifest: part, Uploaded: sent}
		reply, err := remote.CommitCheckpoint(ctx, c)
		if entropy.ErrorCode(err) == entropy.CodeConflict {
			s.base.Seq++
			continue
		}
		if err != nil || len(reply.Missing) > 0 {
			return reply.Missing, err
		}
		s.buildOn(c.Seq, m)
		return nil, nil
	}
	return nil, fmt.Errorf("commit checkpoint: every seq up to %d is taken", s.base.Seq)
}

// buildOn records a committed manifest as the base, whose chunks the next checkpoint reuses.
func (s *Saver) buildOn(seq uint64, m *jobs.CheckpointManifest) {
	s.base = &base{Seq: seq, Manifest: m}
	if err := atomicfile.WriteJSON(s.conf.Dir.base(), s.base, 0o600); err != nil {
		s.conf.Logger.Warn("cannot store the base for the next checkpoint; a restarted worker will upload everything again", slog.Any("error", err))
	}
}
