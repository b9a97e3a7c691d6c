package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/job"
)

func upload(_ context.Context, v video) (string, error) {
	if strings.HasPrefix(v.File, "huge") {
		return "", job.Permanent(errors.New("it is too large"))
	}
	return "https://videos.example/" + v.File, nil
}

func TestOrder(t *testing.T) {
	for _, c := range []struct {
		file   string
		answer entropy.ActionVerb
		want   order
	}{
		{"cat", actions.ActionApprove, order{Step: "published", URL: "https://videos.example/cat.av1"}},
		{"huge", actions.ActionApprove, order{Step: "failed", Problem: "action publish failed: it is too large"}},
		{"cat", actions.ActionReject, order{Step: "failed", Problem: "action publish failed: not today"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, first := t.Context(), orders.Named("1")
			lab := entropytest.Serve(t, orders.Serve(advance), encode.Handle(encodeVideo), entropytest.Execute(publish, upload))
			if err := first.Send(ctx, lab, video{c.file}); err != nil {
				t.Fatal(err)
			}
			await.Elapse(time.Hour) // of virtual time
			page, err := lab.Actions(ctx, entropy.ActionFilter{})
			if err != nil || len(page.Actions) != 1 {
				t.Fatalf("there are %d actions: %v", len(page.Actions), err)
			}
			if _, err := lab.SetAction(ctx, page.Actions[0].ID, c.answer, entropy.Operation{Reason: "not today"}); err != nil {
				t.Fatal(err)
			}
			await.Elapse(time.Minute)
			var got order
			if err := first.Ask(ctx, lab, video{}, &got); err != nil || got != c.want {
				t.Errorf("%s %s: the order is %+v, want %+v: %v", c.answer, c.file, got, c.want, err)
			}
		})
	}
}
