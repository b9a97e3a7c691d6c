package actors_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

func (l *lab) limit(tenant string, t service.TenantPolicy) {
	l.t.Helper()
	t.Weight = 1
	l.setPolicy(func(p *entropy.Policy) { p.Tenants = map[string]service.TenantPolicy{tenant: t} })
}

// offer submits jobs of a tenant in one call, and returns the first error.
func (l *lab) offer(subs ...entropy.Submission) error {
	for i := range subs {
		subs[i].Spec.Command = []string{"true"}
	}
	r, err := l.sys.Submit(context.Background(), subs)
	for i := range r {
		if err == nil && r[i].Error != nil {
			err = r[i].Error
		}
	}
	return err
}

func (l *lab) use(tenant string) service.TenantUse {
	l.t.Helper()
	all, err := l.sys.Tenants(context.Background())
	if err != nil {
		l.t.Fatal(err)
	}
	for _, t := range all {
		if t.Name == tenant {
			return t.Use
		}
	}
	return service.TenantUse{}
}

func ofAnn(id string) entropy.Submission {
	return entropy.Submission{ID: entropy.JobID(id), Spec: entropy.JobSpec{Tenant: "ann"}}
}

// proves J-8: a tenant's limit on queued jobs applies to every way of creating jobs and survives a restart. A duplicate
// submission gets the original reply.
func TestMaxQueued(t *testing.T) {
	inLab(t, func(l *lab) {
		l.limit("ann", service.TenantPolicy{MaxQueued: 3})
		for _, id := range []string{"a", "b"} {
			if err := l.offer(ofAnn(id)); err != nil {
				t.Fatal(err)
			}
		}
		array := ofAnn("many")
		array.Array = &entropy.ArraySpec{Last: 1}
		full := func(err error, want string) {
			t.Helper()
			if entropy.ErrorCode(err) != entropy.CodeForbidden || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
		full(l.offer(array), "2 queued jobs and a limit of 3; cannot add 2 more")
		full(l.offer(ofAnn("c"), ofAnn("d")), "tenant set ann --max-queued 4")
		if err := l.offer(ofAnn("c"), ofAnn("a")); err != nil {
			t.Errorf("a repeat: %v", err)
		}
		l.submit(entropy.JobSpec{}) // another tenant's job is not affected
		if u := l.use("ann"); u.Queued != 3 {
			t.Errorf("it has %+v", u)
		}
		l.crash()
		full(l.offer(ofAnn("e")), "3 queued jobs")
		w := l.worker("w1")
		h := w.run()
		if err := l.offer(ofAnn("e")); err != nil {
			t.Errorf("after one has begun: %v", err)
		}
		w.complete(h, jobs.OutcomeSucceeded)
		_, err := l.sys.Retry(context.Background(), h.JobID, entropy.Operation{})
		full(err, "3 queued jobs")
		if _, err := l.sys.Cancel(context.Background(), "e", entropy.Operation{}); err != nil {
			t.Fatal(err)
		}
		if err := l.offer(ofAnn("f")); err != nil {
			t.Errorf("after one was canceled: %v", err)
		}
	})
}

// proves J-8: concurrent submissions together do not exceed the limit.
func TestMaxQueuedAtOnce(t *testing.T) {
	inLab(t, func(l *lab) {
		l.limit("ann", service.TenantPolicy{MaxQueued: 10})
		var taken atomic.Int64
		var clients sync.WaitGroup
		for i := range 50 {
			clients.Go(func() {
				one := ofAnn(fmt.Sprint("j", i))
				one.Atomic = i%2 == 0 // mix atomic and plain submissions
				if l.offer(one) == nil {
					taken.Add(1)
				}
			})
		}
		clients.Wait()
		if n := taken.Load(); n == 0 || n > 10 || l.use("ann").Queued != int(n) {
			t.Errorf("%d were taken, and it has %+v", n, l.use("ann"))
		}
		for i := taken.Load(); i < 10; i++ { // quota that was reserved by calls in progress is available again
			if err := l.offer(ofAnn(fmt.Sprint("late", i))); err != nil {
				t.Error(err)
			}
		}
		if err := l.offer(ofAnn("last")); err == nil {
			t.Error("an eleventh was taken")
		}
	})
}

// proves J-8: GPU hours used before a restart still count after it.
func TestGPUHoursSurvive(t *testing.T) {
	inLab(t, func(l *lab) {
		l.limit("ann", service.TenantPolicy{GPUHours: entropy.Unit})
		gpu := entropy.JobSpec{Tenant: "ann", Resources: entropy.Resources{jobs.ResourceGPU: 2 * entropy.Unit}}
		first, second := l.submit(gpu), l.submit(gpu)
		w := l.worker("w1")
		w.reg.Resources = entropy.Resources{jobs.ResourceGPU: 2 * entropy.Unit}
		w.register()
		h := w.run()
		if h.JobID != first {
			t.Fatalf("%+v", h)
		}
		l.stay(31*time.Minute, w)
		w.complete(h, jobs.OutcomeSucceeded)
		for range 2 {
			if as := w.claim(1); len(as) != 0 {
				t.Fatalf("without hours left it got %+v", as)
			}
			l.explain(second, "tenant_limit")
			if u := l.use("ann"); u.GPUHours < entropy.Unit || u.GPUHours > 2*entropy.Unit {
				t.Errorf("it has %+v", u)
			}
			l.crash()
			w.register()
		}
		l.sys.Close() // virtual time passes faster without tickers
		l.pass(time.Until(service.WeekOf(time.Now()).AddDate(0, 0, 7)))
		l.crash()
		w.register()
		if h := w.run(); h.JobID != second {
			t.Errorf("in the next week it got %+v", h)
		}
	})
}

// proves J-8: a tenant that has reached its storage limit cannot submit jobs.
func TestMaxStorage(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w1")
		run := func(id string, output int) {
			t.Helper()
			if err := l.offer(ofAnn(id)); err != nil {
				t.Fatal(err)
			}
			h := w.run()
			if _, err := l.sys.AppendLog(w.ctx, jobs.LogUpload{JobID: h.JobID, AssignmentID: h.AssignmentID, Stream: "stdout"}, make([]byte, output)); err != nil {
				t.Fatal(err)
			}
			w.complete(h, jobs.OutcomeSucceeded)
		}
		run("before", 600)
		l.limit("ann", service.TenantPolicy{MaxStorage: 1000 * entropy.Unit})
		run("more", 300)
		if u := l.use("ann"); u.Storage == nil || *u.Storage != 900*entropy.Unit {
			t.Fatalf("it has %+v", u)
		}
		run("last", 100)
		if err := l.offer(ofAnn("full")); entropy.ErrorCode(err) != entropy.CodeForbidden || !strings.Contains(err.Error(), "uses 1000 B of its 1000 B (output 1000 B)") {
			t.Errorf("%v", err)
		}
	})
}
