package kinds_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/internal/testing/turnlab"
)

// version returns a definition that can be told from others by its command.
func version(tenant string, n int) entropy.JobSpec {
	return entropy.JobSpec{Tenant: tenant, Command: []string{fmt.Sprint("v", n)}}
}

func send(ctx context.Context, l *turnlab.Lab, tenant, name string, define *entropy.JobSpec) (entropy.JobID, error) {
	r, err := l.SendNamed(ctx, jobs.NamedMessage{Tenant: tenant, To: jobs.ActorName{Kind: "k", Name: name}, Body: []byte("1"), Define: define})
	return r.JobID, err
}

// kindModel is the kind "k" of one tenant.
type kindModel struct {
	owner   string // "" if the kind does not exist
	version int
	actors  map[string]entropy.JobID // the unfinished ones, by name
}

// caller is a user of one tenant, or an admin if tenant is "".
type caller struct {
	ctx          context.Context
	name, tenant string
}

func (c caller) reaches(tenant string) bool { return c.tenant == "" || c.tenant == tenant }

func (c caller) mayChange(tenant string, k *kindModel) bool {
	return c.reaches(tenant) && (k.owner == "" || k.owner == c.name || c.tenant == "")
}

// step makes one random call, and changes the model if the call should succeed. It reports whether it should.
func (k *kindModel) step(l *turnlab.Lab, r *rand.Rand, c caller, tenant string, n int, ended map[entropy.JobID]bool) (allowed bool, err error) {
	name := string(rune('a' + r.IntN(2)))
	switch r.IntN(6) {
	case 0:
		if allowed = c.mayChange(tenant, k); allowed {
			k.owner, k.version = cmp.Or(k.owner, c.name), n
		}
		return allowed, l.DefineKind(c.ctx, "k", version(tenant, n))
	case 1:
		if k.owner == "" {
			return true, nil
		}
		if allowed = c.mayChange(tenant, k) && len(k.actors) == 0; allowed {
			k.owner = ""
		}
		return allowed, l.DeleteKind(c.ctx, tenant, "k")
	case 2, 3:
		if id := k.actors[name]; id != "" {
			_, err = l.Cancel(l.T.Context(), id, entropy.Operation{})
			ended[id] = true
			delete(k.actors, name)
		}
		return true, err
	}
	var define *entropy.JobSpec
	if r.IntN(2) == 0 {
		if define = new(version(tenant, n)); k.owner == "" && c.reaches(tenant) {
			k.owner, k.version = c.name, n
		}
	}
	id, err := send(c.ctx, l, tenant, name, define)
	if allowed = c.reaches(tenant) && k.owner != ""; allowed {
		if k.actors[name] = cmp.Or(k.actors[name], id); k.actors[name] != id || ended[id] {
			l.T.Fatalf("the message to %s went to job %s; the actor's job is %s", name, id, k.actors[name])
		}
	}
	return allowed, err
}

// check compares a tenant's kind and unfinished jobs with the model.
func (k *kindModel) check(l *turnlab.Lab, tenant string) {
	want := fmt.Sprint("person:", k.owner, " v", k.version)
	all, err := l.Kinds(l.T.Context(), tenant)
	if l.Want(err, ""); (len(all) == 0) != (k.owner == "") || len(all) > 0 && all[0].Owner+" "+all[0].Spec.Command[0] != want {
		l.T.Fatalf("tenant %s has the kinds %+v, want %s", tenant, all, want)
	}
	page, err := l.Jobs(l.T.Context(), entropy.JobFilter{Tenant: tenant, Labels: map[string]string{jobs.LabelKind: "k"}, States: []entropy.State{entropy.Scheduled}})
	if l.Want(err, ""); len(page.Jobs) != len(k.actors) {
		l.T.Fatalf("tenant %s has %d unfinished jobs, want %v", tenant, len(page.Jobs), k.actors)
	}
	for _, j := range page.Jobs {
		j, err = l.Job(l.T.Context(), j.ID)
		l.Want(err, "")
		if got := j.Principal + " " + j.Spec.Command[0]; got != want || k.actors[j.Spec.Named.Name] != j.ID {
			l.T.Fatalf("job %s is %s, want %s and one of %v", j.ID, got, want, k.actors)
		}
	}
}

// proves S-1: a kind belongs to its tenant and its first owner, a message never changes it, and each name has at most one
// unfinished job, which runs the newest definition.
func TestKindsAgainstAModel(t *testing.T) {
	for seed := range testenv.Count[uint64](5, 300) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			turnlab.Run(t, func(l *turnlab.Lab) {
				r, ended := rand.New(rand.NewPCG(seed, 0)), map[entropy.JobID]bool{}
				callers := []caller{{l.AddUser("root", core.RoleAdmin, ""), "root", ""}}
				for _, c := range [][2]string{{"ann", "blue"}, {"ben", "blue"}, {"cy", "red"}} {
					callers = append(callers, caller{l.AddUser(c[0], core.RoleUser, c[1]), c[0], c[1]})
				}
				kinds := map[string]*kindModel{"blue": {actors: map[string]entropy.JobID{}}, "red": {actors: map[string]entropy.JobID{}}}
				for n := range 120 {
					c, tenant := callers[r.IntN(len(callers))], []string{"blue", "blue", "red"}[r.IntN(3)]
					if allowed, err := kinds[tenant].step(l, r, c, tenant, n, ended); allowed != (err == nil) {
						l.T.Fatalf("step %d by %s in %s: error %v, want allowed=%t", n, c.name, tenant, err, allowed)
					}
					if r.IntN(15) == 0 {
						l.Restart()
					}
					for tenant, k := range kinds {
						k.check(l, tenant)
					}
				}
			})
		})
	}
}

func TestConcurrentFirstMessagesCreateOneActor(t *testing.T) {
	turnlab.Run(t, func(l *turnlab.Lab) {
		ids := make([]entropy.JobID, 16)
		var senders sync.WaitGroup
		for i := range ids {
			senders.Go(func() { ids[i], _ = send(l.T.Context(), l, "", "a", new(version("", i))) })
		}
		senders.Wait()
		if j, err := l.Job(l.T.Context(), ids[0]); err != nil || j.Mail().Last != uint64(len(ids)) {
			l.T.Errorf("the messages went to %v; error %v", ids, err)
		}
	})
}

func TestNamesThatShareAJobNameAreDifferentActors(t *testing.T) {
	turnlab.Run(t, func(l *turnlab.Lab) {
		long, seen := strings.Repeat("x", 255), map[entropy.JobID]string{}
		names := []string{"a\n", "a\t", "a\x00", "a\r", "a\x01", "a?", long + "1", long + "2"}
		for range 2 { // the second time without the cache
			for _, name := range names {
				id, err := send(l.T.Context(), l, "", name, new(version("", 1)))
				if l.Want(err, ""); cmp.Or(seen[id], name) != name {
					l.T.Errorf("%q and %q share job %s", name, seen[id], id)
				}
				seen[id] = name
			}
			l.Restart()
		}
		if len(seen) != len(names) {
			l.T.Errorf("%d names have %d jobs", len(names), len(seen))
		}
		for _, name := range []string{"", long + "12", "\xff"} {
			_, err := send(l.T.Context(), l, "", name, nil)
			l.Want(err, entropy.CodeInvalid)
		}
	})
}

func TestInterruptedTakeoverIsFinished(t *testing.T) {
	for name, resume := range map[string]func(*turnlab.Lab){"restart": (*turnlab.Lab).Restart, "retry": func(l *turnlab.Lab) { l.SetFault(nil) }} {
		t.Run(name, func(t *testing.T) {
			turnlab.Run(t, func(l *turnlab.Lab) {
				ann, ben := l.AddUser("ann", core.RoleUser, "blue"), l.AddUser("ben", core.RoleUser, "blue")
				k := kindModel{owner: "ben", version: 2, actors: map[string]entropy.JobID{}}
				for _, name := range []string{"a", "b", "c"} {
					k.actors[name], _ = send(ann, l, "", name, new(version("", 1)))
				}
				l.SetFault(func(c core.Change) (bool, error) {
					if c.Entity == core.Entity(entropy.KindJob, string(k.actors["b"])) {
						return false, entropy.Errorf(entropy.CodeUnavailable, "not written")
					}
					return true, nil
				})
				l.RemoveUser("ann")
				l.Want(l.DefineKind(ben, "k", version("", 2)), entropy.CodeUnknown)
				l.Pass(time.Minute)
				resume(l)
				l.Pass(time.Minute)
				k.check(l, "blue")
			})
		})
	}
}

func TestKindOfARemovedOwnerCanBeTakenOver(t *testing.T) {
	turnlab.Run(t, func(l *turnlab.Lab) {
		ann, ben, cy := l.AddUser("ann", core.RoleUser, "blue"), l.AddUser("ben", core.RoleUser, "blue"), l.AddUser("cy", core.RoleUser, "red")
		id, err := send(ann, l, "", "a", new(version("", 1)))
		l.Want(err, "")
		l.RemoveUser("ann")
		_, err = send(ben, l, "", "b", nil)
		l.Want(err, entropy.CodeForbidden)
		l.Want(l.DefineKind(cy, "k", version("blue", 2)), entropy.CodeForbidden)
		l.Want(l.DefineKind(ben, "k", version("", 3)), "")
		(&kindModel{owner: "ben", version: 3, actors: map[string]entropy.JobID{"a": id}}).check(l, "blue")
	})
}

func TestTenantHasAtMostAThousandKinds(t *testing.T) {
	testenv.Integration(t)
	turnlab.Run(t, func(l *turnlab.Lab) {
		ctx := l.T.Context()
		for i := range 1000 {
			l.Want(l.DefineKind(ctx, fmt.Sprint("k", i), version("blue", 1)), "")
		}
		l.Want(l.DefineKind(ctx, "k", version("blue", 1)), entropy.CodeTooLarge)
		l.Want(l.DefineKind(ctx, "k0", version("blue", 2)), "")
		l.Want(l.DefineKind(ctx, "k", version("red", 1)), "")
		l.Want(l.DeleteKind(ctx, "blue", "k0"), "")
		l.Want(l.DefineKind(ctx, "k", version("blue", 1)), "")
	})
}
