package actors_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// parts wraps the in-memory checkpoint store to inject faults. It survives restarts of the control plane.
type parts struct {
	*memjournal.Files
	room    int64
	onPrune func()
	put     sync.Map // every jobs.CheckpointPart that was ever stored
}

func newParts() *parts { return &parts{Files: memjournal.NewFiles(), room: 1 << 40} }

func (p *parts) PutCheckpoint(ctx context.Context, id entropy.JobID, part jobs.CheckpointPart, r io.Reader) error {
	p.put.Store(part, true)
	return p.Files.PutCheckpoint(ctx, id, part, r)
}

func (p *parts) CheckpointRoom(n int64) error {
	if n > p.room {
		return entropy.Errorf(entropy.CodeDiskFull, "no room for %d bytes", n).WithHint("make some")
	}
	return nil
}

func (p *parts) PruneCheckpoints(id entropy.JobID, keep []jobs.CheckpointPart) error {
	if p.onPrune != nil {
		p.onPrune()
	}
	return p.Files.PruneCheckpoints(id, keep)
}

// stored returns the content of a job's parts.
func (p *parts) stored(id entropy.JobID) (all [][]byte) {
	for part := range p.put.Range {
		if r, _, err := p.OpenCheckpoint(id, part.(jobs.CheckpointPart).SHA256); err == nil {
			b, _ := io.ReadAll(r)
			all = append(all, b)
		}
	}
	return all
}

func (p *parts) count(id entropy.JobID) int { return len(p.stored(id)) }

// lose removes one part of a job.
func (p *parts) lose(id entropy.JobID, content []byte) {
	all := p.stored(id)
	p.Files.PruneCheckpoints(id, nil)
	for _, b := range all {
		if !bytes.Equal(b, content) {
			p.Files.PutCheckpoint(context.Background(), id, partOf(b), bytes.NewReader(b))
		}
	}
}

func partOf(b []byte) jobs.CheckpointPart {
	sum := sha256.Sum256(b)
	return jobs.CheckpointPart{SHA256: hex.EncodeToString(sum[:]), Size: int64(len(b))}
}

// checkpoint returns a checkpoint of one file: its manifest and its pack.
func checkpoint(content string) (manifest, pack []byte) {
	pack = []byte(content)
	m := jobs.CheckpointManifest{Format: jobs.CheckpointFormat, ChunkSize: 4096, Packs: []jobs.CheckpointPart{partOf(pack)},
		Files: []jobs.CheckpointFile{{Path: "state", Mode: 0o600, Size: int64(len(pack)),
			Chunks: jobs.ChunkList(nil).Append(jobs.Chunk{SHA256: sha256.Sum256(pack), Size: uint32(len(pack))})}}}
	manifest, _, err := m.Encode()
	if err != nil {
		panic(err)
	}
	return manifest, pack
}

// upload stores the parts of a checkpoint.
func (n *node) upload(h entropy.Held, content string) error {
	manifest, pack := checkpoint(content)
	var errs []error
	for _, b := range [][]byte{manifest, pack} {
		errs = append(errs, n.l.sys.PutCheckpointPart(n.ctx, jobs.CheckpointUpload{JobID: h.JobID, AssignmentID: h.AssignmentID, CheckpointPart: partOf(b)}, bytes.NewReader(b)))
	}
	return errors.Join(errs...)
}

func (n *node) commit(h entropy.Held, seq uint64, content string) (jobs.CheckpointReply, error) {
	manifest, _ := checkpoint(content)
	return n.l.sys.CommitCheckpoint(n.ctx, jobs.CheckpointCommit{JobID: h.JobID, AssignmentID: h.AssignmentID, Seq: seq, Manifest: partOf(manifest)})
}

// save uploads a checkpoint with the given content and commits it.
func (n *node) save(h entropy.Held, seq uint64, content string) {
	n.l.t.Helper()
	if err := n.upload(h, content); err != nil {
		n.l.t.Fatal(err)
	}
	if r, err := n.commit(h, seq, content); err != nil || len(r.Missing) > 0 {
		n.l.t.Fatalf("commit %d: %+v, %v", seq, r, err)
	}
}

func saving() entropy.JobSpec { return entropy.JobSpec{Checkpoint: new(entropy.CheckpointPolicy)} }

func (l *lab) wantCode(err error, code entropy.Code) {
	l.t.Helper()
	if got := entropy.ErrorCode(err); got != code {
		l.t.Fatalf("code %q, want %q: %v", got, code, err)
	}
}

// proves H-10: the preferred checkpoint is the last one committed by the newest ACKed attempt. An attempt whose lease
// has expired cannot save until it is reattached. A superseded attempt cannot save, upload or read checkpoints.
func TestCheckpointFence(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(saving())
		w1, w2 := l.worker("w1"), l.worker("w2")
		h1 := w1.run()
		w1.save(h1, 1, "first 1")
		l.pass(40 * time.Second) // its lease ends
		l.want(id, entropy.Pending)
		if err := w1.upload(h1, "first 2"); entropy.ErrorCode(errors.Unwrap(err)) == "" && err == nil {
			t.Fatal("it sent parts without a lease")
		}
		_, err := w1.commit(h1, 2, "first 1")
		l.wantCode(err, entropy.CodeUnavailable)
		w1.beat() // the worker reconnects
		l.want(id, entropy.Running)
		w1.save(h1, 2, "first 2")

		l.pass(40 * time.Second)
		w2.beat()
		as := w2.claim(1)
		if len(as) != 1 || len(as[0].Checkpoints) != 2 || as[0].Checkpoints[0].Seq != 2 || as[0].Checkpoints[0].Attempt != 1 {
			t.Fatalf("claimed %+v", as)
		}
		h2 := entropy.Held{JobID: id, AssignmentID: as[0].AssignmentID}
		manifest, _ := checkpoint("first 2")
		r, err := l.sys.OpenCheckpointPart(w2.ctx, id, h2.AssignmentID, partOf(manifest).SHA256) // before its ACK
		if err != nil {
			t.Fatal(err)
		}
		r.Close()
		if err := w2.ack(h2); err != nil {
			t.Fatal(err)
		}
		w2.held = []entropy.Held{h2}
		_, err = w1.commit(h1, 3, "first 2")
		l.wantCode(err, entropy.CodeSuperseded)
		_, err = l.sys.OpenCheckpointPart(w1.ctx, id, h1.AssignmentID, partOf(manifest).SHA256)
		l.wantCode(err, entropy.CodeSuperseded)
		before := l.parts.count(id)
		if err := w1.upload(h1, "too late"); err == nil || l.parts.count(id) != before {
			t.Fatalf("%v, %d parts after %d", err, l.parts.count(id), before)
		}
		w2.save(h2, 1, "second 1")
		w2.complete(h2, jobs.OutcomeFailed)
		l.pass(5 * time.Second)
		w1.held = nil
		w1.beat()
		as = w1.claim(1)
		if len(as) != 1 || len(as[0].Checkpoints) != 2 || as[0].Checkpoints[0].AssignmentID != h2.AssignmentID || as[0].Checkpoints[1].Seq != 2 {
			t.Fatalf("claimed %+v", as)
		}
	})
}

// proves H-10, P-1: nothing is uploaded or recorded twice if the control plane crashes between a checkpoint's upload
// and its commit, or between the commit and the reply.
func TestCheckpointCrash(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(saving())
		w := l.worker("w1")
		h := w.run()
		w.save(h, 1, "one")
		if err := w.upload(h, "two"); err != nil {
			t.Fatal(err)
		}
		l.crash()
		w.beat()
		if j := l.want(id, entropy.Running); len(j.Checkpoints) != 1 || j.Checkpoints[0].Seq != 1 {
			t.Fatalf("checkpoints %+v", j.Checkpoints)
		}
		if r, err := w.commit(h, 2, "two"); err != nil || len(r.Missing) > 0 || r.Repeat {
			t.Fatalf("%+v, %v", r, err)
		}
		l.crash()
		w.beat()
		if r, err := w.commit(h, 2, "two"); err != nil || !r.Repeat {
			t.Fatalf("%+v, %v", r, err)
		}
		l.journal.set(func(core.Change) error { return entropy.Errorf(entropy.CodeDiskFull, "full") })
		if err := w.upload(h, "three"); err != nil {
			t.Fatal(err)
		}
		_, err := w.commit(h, 3, "three")
		l.wantCode(err, entropy.CodeDiskFull)
		l.journal.set(nil)
		if r, err := w.commit(h, 3, "three"); err != nil || len(r.Missing) > 0 || r.Repeat {
			t.Fatalf("%+v, %v", r, err)
		}
		if j := l.want(id, entropy.Running); len(j.Checkpoints) != 2 || j.Checkpoints[1].Seq != 3 || l.parts.count(id) != 4 {
			t.Fatalf("%d parts, checkpoints %+v", l.parts.count(id), j.Checkpoints)
		}
	})
}

// proves H-10: a checkpoint that is too large or does not fit on disk is rejected with the reason. The rejection is
// recorded once, the uploaded parts are deleted, and the previous checkpoint is kept.
func TestCheckpointNoRoom(t *testing.T) {
	inLab(t, func(l *lab) {
		spec := saving()
		spec.Checkpoint.MaxSize = 100
		id := l.submit(spec)
		w := l.worker("w1")
		h := w.run()
		w.save(h, 1, "one")
		l.parts.room = 50
		offer := jobs.CheckpointOffer{JobID: id, AssignmentID: h.AssignmentID, Size: 100, Upload: 51}
		l.wantCode(l.sys.OfferCheckpoint(w.ctx, offer), entropy.CodeDiskFull)
		offer.Size = 101
		l.wantCode(l.sys.OfferCheckpoint(w.ctx, offer), entropy.CodeTooLarge)
		if err := w.upload(h, "half of it"); err != nil {
			t.Fatal(err)
		}
		if err := l.sys.OfferCheckpoint(w.ctx, jobs.CheckpointOffer{JobID: id, AssignmentID: h.AssignmentID, Refused: "the rest did not fit"}); err != nil {
			t.Fatal(err)
		}
		j := l.want(id, entropy.Running)
		if j.CheckpointRefused == "" || len(j.Checkpoints) != 1 || l.parts.count(id) != 2 {
			t.Errorf("refused %q, %d parts, checkpoints %+v", j.CheckpointRefused, l.parts.count(id), j.Checkpoints)
		}
		refusals := 0
		for _, e := range l.journal.Store.Log() {
			if e.Type == jobs.JobCheckpointRefused {
				refusals++
			}
		}
		if refusals != 1 {
			t.Errorf("%d refusals were recorded", refusals)
		}
		offer.Size, offer.Upload = 100, 50
		if err := l.sys.OfferCheckpoint(w.ctx, offer); err != nil {
			t.Error(err)
		}
		l.journal.mu.Lock()
		l.journal.readOnly = true
		l.journal.mu.Unlock()
		l.wantCode(l.sys.OfferCheckpoint(w.ctx, offer), entropy.CodeDiskFull)
	})
}

// proves H-10, S-5: a manifest from a worker is untrusted input, and an invalid one is rejected.
func TestCheckpointHostileManifest(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(saving())
		w := l.worker("w1")
		h := w.run()
		for _, bad := range []string{"", "{}", "null", `{"format":1,"files":[{"path":"../x","mode":420,"size":0,"chunks":""}]}`, `{"format":1,"packs":[{"sha256":"x","size":1}]}`} {
			b := []byte(bad)
			up := jobs.CheckpointUpload{JobID: id, AssignmentID: h.AssignmentID, CheckpointPart: partOf(b)}
			if err := l.sys.PutCheckpointPart(w.ctx, up, bytes.NewReader(b)); err != nil {
				t.Fatal(err)
			}
			_, err := l.sys.CommitCheckpoint(w.ctx, jobs.CheckpointCommit{JobID: id, AssignmentID: h.AssignmentID, Seq: 1, Manifest: partOf(b)})
			l.wantCode(err, entropy.CodeInvalid)
		}
		if j := l.want(id, entropy.Running); len(j.Checkpoints) != 0 {
			t.Errorf("checkpoints %+v", j.Checkpoints)
		}
	})
}

// proves H-10: checkpoints are removed as soon as their job succeeds, when a failed job is old enough, or if the job is
// unknown. An unfinished job keeps its checkpoints and its uploads in progress.
func TestCheckpointRetention(t *testing.T) {
	inLab(t, func(l *lab) {
		spec := saving()
		spec.Retry.MaxAttempts = 1
		w := l.worker("w1")
		run := func() entropy.Held {
			l.submit(spec)
			h := w.run()
			w.held = nil
			w.save(h, 1, "state of "+string(h.JobID))
			return h
		}
		good, bad, live := run(), run(), run()
		w.complete(good, jobs.OutcomeSucceeded)
		if n := l.parts.count(good.JobID); n != 0 {
			t.Errorf("%d parts of a job that succeeded", n)
		}
		w.complete(bad, jobs.OutcomeFailed)
		if err := w.upload(live, "the next"); err != nil {
			t.Fatal(err)
		}
		if err := l.parts.PutCheckpoint(w.ctx, "unknown", partOf([]byte("x")), bytes.NewReader([]byte("x"))); err != nil {
			t.Fatal(err)
		}
		if n, err := l.sys.SweepCheckpoints(t.Context()); err != nil || n != 1 {
			t.Errorf("swept %d, %v; want 1", n, err)
		}
		if l.parts.count("unknown") != 0 || l.parts.count(bad.JobID) != 2 || l.parts.count(live.JobID) != 4 {
			t.Errorf("%d parts of a failed job, %d of a live one", l.parts.count(bad.JobID), l.parts.count(live.JobID))
		}
	})
}

// proves H-10: a sweep may race with a save. In either order, no committed checkpoint lacks a part.
func TestCheckpointSweepBesideCommit(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(saving())
		w := l.worker("w1")
		h := w.run()
		done := make(chan struct{})
		go func() {
			defer close(done)
			for range 50 {
				_, _ = l.sys.SweepCheckpoints(context.Background())
				_ = l.sys.OfferCheckpoint(w.ctx, jobs.CheckpointOffer{JobID: id, AssignmentID: h.AssignmentID, Refused: "no"})
			}
		}()
		for seq := uint64(1); seq <= 50; seq++ {
			content := string(rune('a' + seq))
			for range 100 { // upload again if a rejection has removed the parts meanwhile
				if err := w.upload(h, content); err != nil {
					t.Fatal(err)
				}
				if r, err := w.commit(h, seq, content); err != nil {
					t.Fatal(err)
				} else if len(r.Missing) == 0 {
					break
				}
			}
			j := l.job(id)
			for _, c := range j.Checkpoints {
				if missing, _ := l.parts.MissingCheckpoint(id, []jobs.CheckpointPart{c.Manifest}); len(missing) > 0 {
					t.Fatalf("checkpoint %d has lost its manifest", c.Seq)
				}
			}
		}
		<-done
	})
}

func TestPartsStayUnlessTheirRefusalIsRecorded(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(saving())
		w := l.worker("w1")
		h := w.run()
		w.save(h, 1, "one")
		if err := w.upload(h, "half of it"); err != nil {
			t.Fatal(err)
		}
		before := l.parts.count(id)
		l.journal.set(func(core.Change) error { return entropy.Errorf(entropy.CodeDiskFull, "the disk is full") })
		err := l.sys.OfferCheckpoint(w.ctx, jobs.CheckpointOffer{JobID: id, AssignmentID: h.AssignmentID, Refused: "the rest did not fit"})
		if after := l.parts.count(id); err == nil || after != before {
			t.Errorf("%d of %d parts remain: %v", after, before, err)
		}
	})
}
