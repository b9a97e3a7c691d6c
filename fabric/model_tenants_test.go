package fabric_test

import (
	"fmt"
	"io"
	"maps"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// proves S-1: two tenants reuse the names of jobs, schedules, secrets, actions and users across
// prunes, removals, restarts, restores and failovers. Neither reads or changes anything of the other's.
func TestTenantModel(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	testenv.SkipUnderRace(t)
	for seed := *modelSeed; seed < *modelSeed+*modelSeeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := &tenantModel{admissionLab: openAdmissionLab(t, seed, func(c *fabric.ControlConfig) { c.AllowStandby, c.TLS = true, true }),
				routes: documentedRoutes(t), has: map[string]bool{}}
			m.addUser(auth.TokenSpec{Name: "ann", Level: core.RoleUser, Tenant: "blue"})
			m.addUser(auth.TokenSpec{Name: "bob", Level: core.RoleUser, Tenant: "red"})
			m.save()
			steps := []func(){m.pruneAll, m.pruneAll, m.swapUsers, m.save, func() { m.restore() }, m.failOver, func() { m.stop(); m.reopen(m.dir) }}
			for range max(1, *modelSteps/30) {
				for _, i := range m.rand.Perm(len(steps)) {
					for range 3 {
						m.work(oneOf(m.model, "ann", "bob"), oneOf(m.model, reusedNames...))
					}
					m.probe("ann")
					m.probe("bob")
					steps[i]()
				}
			}
		})
	}
}

var reusedNames = []string{"train", "sweep"}

// tenantModel tracks which names each tenant uses. Every object of a tenant contains that tenant's marker string.
type tenantModel struct {
	*admissionLab
	routes  []string
	has     map[string]bool // by "TENANT jobs/NAME", "TENANT schedules/NAME" and "TENANT secrets/NAME"
	restore func()
}

func marker(tenant string) string { return "private-to-" + tenant }

func otherTenant(tenant string) string {
	return map[string]string{"red": "blue", "blue": "red"}[tenant]
}

// work submits a job and requests an action under the given name, and creates or removes the schedule and the secret
// of that name.
func (m *tenantModel) work(user, name string) {
	ctx, c, tenant := m.t.Context(), m.as[user], m.tokens[user].Tenant
	m.t.Log(user, "of", tenant, "uses", name)
	spec := entropy.JobSpec{Name: marker(tenant), Command: []string{"echo", marker(tenant)}, Env: map[string]string{"KEY": marker(tenant)}, Artifacts: []string{"*"}}
	if m.has[tenant+" jobs/"+name] {
		j, err := c.Retry(ctx, entropy.JobID(name), entropy.Operation{})
		if entropy.ErrorCode(err) != entropy.CodeConflict { // a conflict means that an earlier retry of the array has succeeded
			m.must(err)
			m.finish(j.ID, false)
		}
	} else {
		id, err := onlyResult(c.Submit(ctx, []entropy.Submission{{ID: entropy.JobID(name), Spec: spec, Array: oneOf(m.model, nil, &entropy.ArraySpec{Last: 1})}}))
		if taken := m.has[otherTenant(tenant)+" jobs/"+name]; taken != (err != nil) {
			m.t.Fatalf("submit: %v, and the other tenant has the ID: %t", err, taken)
		} else if !taken {
			m.has[tenant+" jobs/"+name] = true
			m.finish(id, false)
		}
	}
	if m.has[tenant+" schedules/"+name] {
		m.ok(c.SetSchedule(ctx, name, schedules.ScheduleDelete, entropy.Operation{}))
		m.ok(c.RemoveSecret(ctx, name, ""))
	} else {
		m.ok(c.CreateSchedule(ctx, entropy.ScheduleSpec{Name: name, Cron: "0 0 29 2 *", Job: spec}, entropy.Operation{}))
		m.ok(c.SetSecret(ctx, name, auth.SecretValue{Value: []byte(marker(tenant))}))
	}
	m.has[tenant+" schedules/"+name] = !m.has[tenant+" schedules/"+name]
	m.has[tenant+" secrets/"+name] = m.has[tenant+" schedules/"+name]
	status, text := m.ask(user, "POST", "/v1/actions", fmt.Sprintf(`{"id":%q,"event_type":"action.requested","entity_id":"order:%s","attrs":{"command":"ship"}}`, name, marker(tenant)))
	if status != 200 && status != 409 {
		m.t.Fatal(status, text)
	}
}

// ask makes a request, and fails if the answer has the other tenant's marker.
func (m *tenantModel) ask(user, method, path, body string) (int, string) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Authorization", "Bearer "+m.tokens[user].Token)
	m.as[user].Proxy().ServeHTTP(w, r)
	text, _ := io.ReadAll(w.Body)
	if w.Code == 401 || w.Code >= 500 || strings.Contains(string(text), marker(otherTenant(m.tokens[user].Tenant))) {
		m.t.Fatalf("%s of %s: %s %s: %d %.2000s", user, m.tokens[user].Tenant, method, path, w.Code, text)
	}
	return w.Code, string(text)
}

// probe calls every read route as the user, and tries every write route on objects that the user's tenant does not own.
func (m *tenantModel) probe(user string) {
	tenant := m.tokens[user].Tenant
	before := m.position()
	for _, name := range reusedNames {
		fill := strings.NewReplacer("artifacts/{name}", "artifacts/result", "files/{name}", "files/result", "{id}", name, "{name}", name, "{mode}", "delete", "{number}", "1", "{sha256}", strings.Repeat("ab", 32))
		for _, route := range m.routes {
			method, path, _ := strings.Cut(fill.Replace(route), " ")
			kind := strings.Split(path, "/")[2]
			named := slices.Contains([]string{"jobs", "schedules", "secrets"}, kind) && strings.Contains(path, name)
			own := m.has[tenant+" "+kind+"/"+name]
			if method != "GET" && (!named || own || method == "PUT") {
				continue
			}
			status, text := m.ask(user, method, path, "")
			if named && !own && status != 404 && status != 403 || own && strings.HasSuffix(path, name) && !strings.Contains(text, marker(tenant)) {
				m.t.Fatalf("%s of %s, own=%t: %s %s: %d %s", user, tenant, own, method, path, status, text)
			}
		}
		for _, query := range []string{"events?entity=job:", "events?entity=array:", "events?entity=schedule:", "events?entity=action:", "jobs?array=", "jobs?search="} {
			m.ask(user, "GET", "/v1/"+query+name, "")
		}
		if !m.has[tenant+" jobs/"+name] {
			m.ask(user, "GET", "/v1/jobs/"+name+".0", "")
			m.ask(user, "POST", "/v1/bulk", `{"verb":"retry","ids":["`+name+`"]}`)
			m.ask(user, "POST", "/v1/bulk", `{"verb":"retry","filter":{"array":"`+name+`"}}`)
			m.ask(user, "POST", "/v1/jobs", `{"spec":{"command":["true"],"after":[{"job":"`+name+`","into":"got"}]}}`)
		}
	}
	page, err := m.control.Service().Events(m.t.Context(), entropy.EventFilter{After: before})
	m.must(err)
	for _, e := range page.Events {
		if kind, _ := entropy.SplitEntity(e.EntityID); slices.Contains([]string{entropy.KindJob, jobs.KindArray, schedules.KindSchedule, auth.KindSecret}, kind) {
			m.t.Fatalf("%s of %s caused %s of %s", user, tenant, e.Type, e.EntityID)
		}
	}
}

func (m *tenantModel) position() entropy.Position {
	page, err := m.control.Service().Events(m.t.Context(), entropy.EventFilter{Latest: true})
	m.must(err)
	return page.Next
}

func (m *tenantModel) pruneAll() {
	m.t.Log("prune")
	m.settle(70)
	m.ok(fabric.PruneAt(m.t.Context(), m.control, time.Now().Add(20*oneDay), false))
	maps.DeleteFunc(m.has, func(key string, _ bool) bool { return strings.Contains(key, " jobs/") })
}

// swapUsers removes both users, and gives each name to a new user of the other tenant.
func (m *tenantModel) swapUsers() {
	m.t.Log("swap the users")
	for _, user := range []string{"ann", "bob"} {
		m.ok(m.root().RevokeToken(m.t.Context(), m.tokens[user].ID))
		m.addUser(auth.TokenSpec{Name: user, Level: core.RoleUser, Tenant: otherTenant(m.tokens[user].Tenant)})
	}
}

func (m *tenantModel) save() {
	place := m.t.TempDir()
	r, err := fabric.Backup(m.t.Context(), fabric.BackupRequest{Dir: m.dir, Place: place, Keep: 1})
	m.must(err)
	has, tokens := maps.Clone(m.has), maps.Clone(m.tokens)
	m.restore = func() {
		m.t.Log("restore")
		m.stop()
		dir := m.t.TempDir()
		_, err := fabric.Restore(m.t.Context(), fabric.RestoreConfig{Place: place, Name: r.Name, Dir: dir})
		m.must(err)
		m.has, m.tokens = maps.Clone(has), maps.Clone(tokens)
		m.reopen(dir)
	}
}

func (m *tenantModel) failOver() {
	m.t.Log("failover")
	var copied atomic.Bool
	dir, root, ended := m.t.TempDir(), m.root(), make(chan error, 1)
	go func() {
		told := func(_ backup.Commit, err error) { copied.CompareAndSwap(false, err == nil) }
		ended <- fabric.RunStandby(m.t.Context(), root, fabric.ControlConfig{DataDir: dir}, told)
	}()
	await.Until(m.t, "the standby's copy", copied.Load)
	m.stop()
	m.ok(fabric.Promote(m.t.Context(), dir))
	await.Value(m.t, "the end of the standby", ended)
	m.reopen(dir)
}

func (m *tenantModel) reopen(dir string) {
	m.dir = dir
	m.start()
	m.register()
	for user, token := range m.tokens {
		m.as[user] = m.dial(token.Token)
	}
}

// proves P-4 (retention): the retry of a pruned array is not confused with a newer array that has the same ID.
func TestResultsOfARetryIgnoreANewerArray(t *testing.T) {
	t.Parallel()
	l, ctx := openAdmissionLab(t, 1, func(*fabric.ControlConfig) {}), t.Context()
	s, op := l.control.Service(), entropy.Operation{ID: "again"}
	sweep := entropy.Submission{ID: "sweep", Array: &entropy.ArraySpec{}, Spec: entropy.JobSpec{Command: []string{"true"}, Artifacts: []string{"*"}}}
	l.fails = map[entropy.JobID]int{"sweep": 0}
	l.run(sweep, false)
	again, err := s.Retry(ctx, "sweep", op)
	l.must(err)
	l.fails = map[entropy.JobID]int{"sweep": 7, again.ID: 7}
	l.finish(again.ID, false)
	l.changeRetention(func(r *service.Retention) { r.Pinned = []entropy.JobID{again.ID} })
	l.settle(70)
	l.ok(fabric.PruneAt(ctx, l.control, time.Now().Add(20*oneDay), false))
	l.run(sweep, false)

	l.ok(onlyResult(s.Submit(ctx, []entropy.Submission{{Spec: entropy.JobSpec{Command: []string{"true"}, After: []entropy.Dependency{{Job: again.ID, Into: "x"}}}}})))
	asWorker := core.WithPrincipal(ctx, core.Principal{Role: core.RoleWorker, Name: "w"})
	if _, err := fabric.WorkerService(l.control).JobResults(asWorker, l.startJob()); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("the results of the old retry: %v", err)
	}
	if next, err := s.Retry(ctx, "sweep", op); err != nil || next.ID == again.ID {
		t.Errorf("the new array's retry is the old one's: %v", err)
	}
}
