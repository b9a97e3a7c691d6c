package journal

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/outboxkey"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// turnEvent returns the change for one event of a named actor.
func (k *tracker) turnEvent(t *testing.T, typ string, attrs turnlog.Attrs) core.Change {
	t.Helper()
	e, before := jobs.JobEvent{Type: typ, TS: k.now, Attrs: entropy.JobAttrs{Mail: &jobs.MailAttrs{Turn: &attrs}}}, k.job
	next, applied := before.Next([]jobs.JobEvent{e})
	envelope, encoded := e.Envelope()
	if err := errors.Join(applied, encoded); err != nil {
		t.Fatal(err)
	}
	k.job = next
	return core.Change{Entity: "job:" + string(next.ID), Expected: before.Version, Before: before, State: next, Events: []entropy.Event{envelope}}
}

// A restart finds an ended actor, and a prune keeps it with its keys and its children's inputs, until its outbox is empty.
func TestOutboxOutlivesItsJob(t *testing.T) {
	j, k, s, ctx := open(t, Config{}), newTracker("a"), spec(), t.Context()
	s.Actor, s.Persistent, s.Named = true, true, &jobs.ActorName{Kind: "k", Name: "a"}
	entry, input := turnlog.EffectID{Version: 2}, strings.Repeat("ab", 32)
	key := outboxkey.New("a", entry, k.now)
	must(t, j, k.submit(t, s))
	must(t, j, k.turnEvent(t, jobs.JobTurnsCommitted, turnlog.Attrs{Commit: &turnlog.Commit{
		Effects: []turnlog.Effect{{ID: entry, Start: "child", Payload: []byte(`{"sha256":"` + input + `"}`)}}}}))
	end := must(t, j, k.change(t, jobs.Cancel{}), core.Change{Entity: "job:b", Operation: &key})
	if _, err := j.Cut(ctx, Cut{Upto: end.Seq}); err != nil {
		t.Fatal(err)
	}
	check := func(want bool, forgetBefore time.Time) {
		t.Helper()
		var found, named bool
		needed, err1 := j.Needed(ctx)
		forgotten, err2 := j.ForgetOperations(ctx, forgetBefore)
		report, err3 := j.Verify(ctx, nil)
		err := errors.Join(err1, err2, err3, j.EachWake(ctx, func(entropy.JobID, time.Time) error { found = true; return nil }),
			j.Names(ctx, Unnamed{NoFiles: map[int64]bool{1: true}}, func(sum string) { named = named || sum == input }))
		if err != nil || !report.OK() || found != want || named != want || needed[1] != want || (forgotten == 0) != want {
			t.Errorf("want kept=%v: found %v, input %v, needed %v, %d keys forgotten; %+v, error %v", want, found, named, needed, forgotten, report, err)
		}
	}
	check(true, time.Now().AddDate(1, 0, 0))
	must(t, j, k.turnEvent(t, jobs.JobEffectsDelivered, turnlog.Attrs{Delivered: []turnlog.EffectID{entry}}))
	check(false, time.Time{})
}

func TestForgetOperationsInPages(t *testing.T) {
	j, later := open(t, Config{}), time.Now().AddDate(1, 0, 0)
	changes := []core.Change{{Entity: "job:a", Operation: &core.OperationRecord{Principal: "admin", ID: "cancel", Digest: "-"}}}
	for i := range stepEvents + 1 {
		changes = append(changes, core.Change{Entity: "job:a", Operation: new(outboxkey.New("pruned", turnlog.EffectID{Index: i}, later))})
	}
	must(t, j, changes...)
	if n, err := j.ForgetOperations(t.Context(), later); err != nil || n != len(changes) {
		t.Errorf("forgot %d of %d records; error %v", n, len(changes), err)
	}
}

// Counts, and listings that ask for it, omit a named actor until it ends.
func TestUnfinishedActorsAreNotCounted(t *testing.T) {
	j, k, s, ctx := open(t, Config{}), newTracker("actor-a"), spec(), t.Context()
	must(t, j, newTracker("plain").submit(t, s))
	s.Actor, s.Persistent, s.Named, s.Labels = true, true, &jobs.ActorName{Kind: "k", Name: "a"}, map[string]string{jobs.LabelKind: "k"}
	must(t, j, k.submit(t, s))
	check := func(want int) {
		t.Helper()
		counts, err1 := j.Counts(ctx)
		listed, err2 := j.Jobs(ctx, entropy.JobFilter{OmitActors: true})
		all, err3 := j.Jobs(ctx, entropy.JobFilter{})
		if err := errors.Join(err1, err2, err3); err != nil || len(counts) != want || len(listed.Jobs) != want || len(all.Jobs) != 2 {
			t.Errorf("want %d jobs: counts %v, %d listed of %d; error %v", want, counts, len(listed.Jobs), len(all.Jobs), err)
		}
	}
	check(1)
	must(t, j, k.change(t, jobs.Cancel{}))
	check(2)
}
