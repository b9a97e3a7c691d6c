package actors_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// kindLab is a lab with the kind "account".
type kindLab struct {
	*lab
	ctx context.Context
}

func inKindLab(t *testing.T, f func(l kindLab)) {
	inLab(t, func(base *lab) {
		l := kindLab{base, base.t.Context()}
		l.expect("", l.deploy("v1"))
		f(l)
	})
}

func (l kindLab) deploy(command string) error {
	return l.sys.DefineKind(l.ctx, "account", entropy.JobSpec{Command: []string{command}})
}

func (l kindLab) account(name string) entropy.JobID {
	l.t.Helper()
	id, err := l.sys.EnsureActor(l.ctx, nil, "account", name, nil)
	l.expect("", err)
	return id
}

// expect checks that err contains text, or is nil if text is "".
func (l kindLab) expect(text string, err error) {
	l.t.Helper()
	if (text == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), text) {
		l.t.Errorf("got error %v, want %q", err, text)
	}
}

func (l kindLab) cancel(id entropy.JobID) {
	_, err := l.sys.Cancel(l.ctx, id, entropy.Operation{})
	l.expect("", err)
}

func TestKindActorsHaveAnyNameAndGenerations(t *testing.T) {
	inKindLab(t, func(l kindLab) {
		seen, long := map[entropy.JobID]bool{}, strings.Repeat("é", 127)
		for _, name := range []string{"00:1B:44:11:3A:B7", "ann@example.org", "../a/b c", "雪{}", "a\n", "a?", long + "1", long + "2"} {
			for range 2 {
				id := l.account(name)
				l.crash()
				j, err := l.sys.NamedActor(l.ctx, "", jobs.ActorName{Kind: "account", Name: name})
				if err != nil || seen[id] || l.account(name) != id || j.ID != id || j.Spec.Named.Name != name {
					l.t.Fatalf("%q has job %s, then %+v, %v", name, id, j, err)
				}
				seen[id] = true
				l.expect("unfinished actors", l.sys.DeleteKind(l.ctx, "", "account"))
				l.cancel(id)
			}
		}
		l.expect("", cmp.Or(l.sys.DeleteKind(l.ctx, "", "account"), l.sys.DeleteKind(l.ctx, "", "account")))
		for name, why := range map[string]string{"": "1 to 256", "\xff": "UTF-8", long + "abc": "1 to 256", "ann": "no kind"} {
			_, err := l.sys.EnsureActor(l.ctx, nil, "account", name, nil)
			l.expect(why, err)
		}
		l.expect("", l.deploy("v2"))
		l.account("ann")
	})
}

func TestKindAloneMakesNamedActors(t *testing.T) {
	inKindLab(t, func(l kindLab) {
		j := l.job(l.account("ann"))
		plain := entropy.JobSpec{Command: []string{"true"}, Labels: j.Spec.Labels}
		for why, sub := range map[string]entropy.Submission{"cloned": {Spec: j.Spec}, "reserved": {ID: j.ID + "0", Spec: plain},
			"": {ID: "actor-" + entropy.JobID(strings.Repeat("0", 40)) + "-1", Spec: plain}} {
			_, err := l.sys.Submit(l.ctx, []entropy.Submission{sub})
			l.expect(why, err)
		}
		_, err := l.sys.Edit(l.ctx, j.ID, entropy.EditRequest{Change: entropy.SpecChange{Set: entropy.JobSpec{Name: "other"}}})
		l.expect("edited", err)
		l.cancel(j.ID)
		_, err = l.sys.Bulk(l.ctx, entropy.BulkRequest{Verb: entropy.VerbRetry, IDs: []entropy.JobID{j.ID},
			Changes: &entropy.RetryChanges{Env: map[string]string{"A": "1"}}})
		l.expect("named actor", err)
		l.expect("", l.sys.DeleteKind(l.ctx, "", "account")) // the plain job has lost the label
		plain.Retry.NoRetry, plain.NotAfter = true, new(time.Now())
		l.expect("retry.no_retry, not_after", l.sys.DefineKind(l.ctx, "account", plain))
	})
}

func TestKindDeployReachesActorsBeingCreated(t *testing.T) {
	sys, err := actors.Start(t.Context(), actors.Config{Journal: newMemory(), Store: memjournal.NewFiles()})
	if err != nil {
		t.Fatal(err)
	}
	defer sys.Close()
	l := kindLab{&lab{t: t, sys: sys}, t.Context()}
	l.expect("", l.deploy("first"))
	for round := range 20 {
		var wg sync.WaitGroup
		ids, command := make([]entropy.JobID, 8), fmt.Sprint("v", round)
		for i := range ids {
			if wg.Go(func() { ids[i] = l.account(fmt.Sprint(round, i/2)) }); i == len(ids)/2 {
				wg.Go(func() { l.expect("", l.deploy(command)) })
			}
		}
		wg.Wait()
		for i, id := range ids {
			if got := l.job(id).Spec.Command[0]; got != command || id != ids[i^1] {
				t.Fatalf("actor %d of %s runs %s, want %s", i, ids, got, command)
			}
		}
	}
}

func TestKindDefinedByAnActorIsLimitedLikeItsChildren(t *testing.T) {
	inKindLab(t, func(l kindLab) {
		send := func(from entropy.JobID, kind string, spec entropy.JobSpec) error {
			spec.Handler = kind
			_, err := l.sys.EnsureActor(l.ctx, l.job(from), kind, "x", &spec)
			return err
		}
		ann := l.account("ann")
		l.expect("priority", send(ann, "audit", entropy.JobSpec{Priority: 1}))
		l.expect("secret", send(ann, "audit", entropy.JobSpec{Secrets: map[string]string{"KEY": "key"}}))
		l.expect("tenant", send(ann, "audit", entropy.JobSpec{Tenant: "red"}))
		l.expect("--persistent", send(l.submit(entropy.JobSpec{Actor: true}), "audit", entropy.JobSpec{}))
		l.expect("", cmp.Or(send(ann, "audit", entropy.JobSpec{}), send(ann, "account", entropy.JobSpec{})))
		if l.job(l.account("x")).Spec.Handler != "" {
			l.t.Error("a message redefined a kind")
		}
		other := core.WithPrincipal(l.ctx, core.Principal{Role: core.RoleAdmin, Name: "other"})
		l.expect("", l.sys.DefineKind(other, "foreign", entropy.JobSpec{Handler: "h"}))
		l.expect("different owners", send(ann, "foreign", entropy.JobSpec{}))
	})
}
