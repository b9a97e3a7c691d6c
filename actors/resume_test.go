package actors_test

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestResumeContinuesAnActor(t *testing.T) {
	inLab(t, func(l *lab) {
		ctx, w := context.Background(), l.actorWorker(1)
		old := l.submit(entropy.JobSpec{Actor: true, Retry: entropy.RetryPolicy{MaxAttempts: 1, NonRetryable: []int{1}}})
		h := w.run()
		timer := func(body string) {
			_, err := l.sys.Send(tokenOf(h), old, jobs.Outgoing{Body: json.RawMessage(body), Delay: entropy.Duration(time.Hour)})
			l.wantCode(err, "")
		}
		for i := 1; i <= 300; i++ {
			_, err := l.send(old, fmt.Sprint(i), fmt.Sprint("key", i))
			l.wantCode(err, "")
		}
		timer(`"saved"`)
		l.wantCode(l.saveState(h, 2, false), "")
		timer(`"repeated"`)
		l.wantCode(l.sys.Reply(tokenOf(h), old, 4, jobs.MailReply{Reject: "bad"}), "")
		w.complete(h, jobs.OutcomeFailed)

		resume := func(id entropy.JobID) entropy.JobID {
			reply, err := l.sys.Bulk(ctx, entropy.BulkRequest{Verb: entropy.VerbRetry, Resume: true, IDs: []entropy.JobID{id}})
			if err != nil || reply.Items[0].Error != nil {
				t.Fatal(err, reply)
			}
			return reply.Items[0].New
		}
		old, h = resume(old), w.run() // the first retry fails before it saves
		timer(`"repeated"`)
		w.complete(h, jobs.OutcomeFailed)
		next := resume(old)
		l.crash()
		v, err := l.sys.InspectActor(ctx, next)
		if err != nil || v.State == nil || v.Waiting != 297 || len(v.Timers) != 1 || string(v.Timers[0].Body) != `"saved"` {
			t.Errorf("the new actor has %+v, %v", v, err)
		}
		page, err := l.sys.Receive(ctx, jobs.MailQuery{JobID: next, Limit: 2})
		if m := page.Messages; err != nil || len(m) != 2 || m[0].Number != 3 || m[1].Number != 5 || string(m[1].Body) != "5" {
			t.Errorf("it receives %+v, %v", m, err)
		}
		if number, err := l.send(next, "7", "key7"); number != 7 || err != nil {
			t.Errorf("a repeated key gets number %d, %v", number, err)
		}
	})
}
