package actors_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// After all machines lose power, the outage is not charged as usage, however the control plane learns that the attempt ended.
func TestAnOutageIsNotCharged(t *testing.T) {
	testenv.Integration(t)
	reboot := func(n *node) {
		n.reg.BootID, n.held = "boot-2", nil
		n.register()
	}
	for name, after := range map[string]func(*node){
		"stays off": func(*node) {},
		"reboots":   reboot,
		"canceled":  func(n *node) { n.l.cancel(n.held[0].JobID) },
		"recovers a checkpoint": func(n *node) {
			h := &n.held[0]
			n.reg.BootID, h.Spooled = "boot-2", true
			n.register()
			n.beat()
			_, err := n.l.sys.Complete(n.ctx, jobs.CompleteRequest{Incarnation: n.incarnation, Items: []jobs.Completion{{JobID: h.JobID,
				AssignmentID: h.AssignmentID, SpoolID: "spool", Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonContract}}})
			n.l.wantCode(err, "")
		},
	} {
		for _, hosts := range []int{1, 2} {
			t.Run(fmt.Sprint(name, hosts), func(t *testing.T) {
				inLab(t, func(l *lab) {
					id, nodes := l.running(hosts)
					for range 12 {
						l.pass(5 * time.Second)
						for _, n := range nodes {
							n.beat()
						}
					}
					for range 2 { // the power returns for a moment
						l.pass(2 * time.Second)
						l.sys.Close()
						l.pass(time.Hour)
						l.journal = l.journal.restart()
						l.start()
					}
					for _, n := range nodes {
						after(n)
					}
					l.pass(10 * time.Minute)
					if a := &l.job(id).Attempts[0]; (accounting.Ran(a, time.Now()) - time.Minute).Abs() > 2*time.Second {
						l.t.Errorf("an attempt of a minute is charged %s: %+v", accounting.Ran(a, time.Now()), a)
					}
				})
			})
		}
	}
}

// A job keeps running while its worker is unreachable, and is meanwhile reassigned or canceled. The attempt's whole run
// time still counts as usage.
func TestAnAttemptOnASilentWorkerIsChargedInFull(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	for _, canceled := range []bool{false, true} {
		inLab(t, func(l *lab) {
			id, nodes := l.running(1)
			w := nodes[0]
			l.pass(30 * time.Minute)
			if canceled {
				l.cancel(id)
			} else {
				l.worker("other").end(0)
			}
			l.pass(150 * time.Minute)
			h := &w.held[0]
			h.Spooled = true
			w.register()
			_, err := l.sys.Complete(w.ctx, jobs.CompleteRequest{Incarnation: w.incarnation, Items: []jobs.Completion{{JobID: id,
				AssignmentID: h.AssignmentID, SpoolID: "spool", Outcome: jobs.OutcomeStopped, Usage: &jobs.Usage{Wall: entropy.Duration(3 * time.Hour)}}}})
			l.wantCode(err, "")
			if got := accounting.Ran(&l.job(id).Attempts[0], time.Now()); got != 3*time.Hour {
				t.Errorf("canceled %t: an attempt of 3 hours is charged %s", canceled, got)
			}
		})
	}
}

// running returns a job that has started on one or two hosts.
func (l *lab) running(hosts int) (entropy.JobID, []*node) {
	if hosts == 1 {
		l.submit(entropy.JobSpec{})
		w := l.worker("w")
		return w.run().JobID, []*node{w}
	}
	id, n := l.crew(entropy.JobSpec{})
	other := make(chan jobs.ItemResult)
	go func() { other <- n[1].join() }()
	n[0].join()
	<-other
	return id, n[:]
}
