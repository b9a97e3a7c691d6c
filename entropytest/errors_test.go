package entropytest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/job"
)

var (
	errFunds  = &job.Error{Code: "funds", Message: "insufficient funds"}
	errClosed = &job.Error{Code: "closed"}
)

// codeOf returns the code and details of an error, as its caller finds them.
func codeOf(err error) string {
	coded, ok := errors.AsType[*job.Error](err)
	if !ok || errors.Is(err, errClosed) || !errors.Is(err, errFunds) {
		return fmt.Sprint("no code: ", err)
	}
	return coded.Code + " " + string(coded.Details)
}

func TestCodeReachesCaller(t *testing.T) {
	charge, pay := job.Define[string, int]("charge"), job.DefineAction[struct{}, int]("pay")
	refuse := func(_ context.Context, how string) (int, error) {
		switch how {
		case "plain":
			return 0, job.Permanent(errors.New("no"))
		case "last":
			return 0, fmt.Errorf("charge: %w", errFunds.With(how))
		}
		return 0, job.Permanent(errFunds.With(how))
	}
	shop := job.DefineActor[[]string, string]("shop")
	serve := shop.Serve(func(turn *job.Turn, seen *[]string, m string) (any, error) {
		if end, ok := charge.Ended(turn); ok {
			*seen = append(*seen, codeOf(end.Err))
			pay.StartIn(turn, struct{}{})
		} else if end, ok := pay.Ended(turn); ok {
			*seen = append(*seen, codeOf(end.Err))
		} else if m == "child" {
			charge.StartIn(turn, m)
		} else if m != "" {
			_, err := refuse(t.Context(), m)
			return nil, err
		}
		return *seen, nil
	})
	synctest.Test(t, func(t *testing.T) {
		ctx, actor := t.Context(), shop.Named("a")
		executor := entropytest.Execute(pay, func(ctx context.Context, _ struct{}) (int, error) { return refuse(ctx, "action") })
		lab := entropytest.Serve(t, serve, charge.Handle(refuse), executor)
		for _, how := range []string{"permanent", "last"} {
			if _, err := charge.Run(ctx, lab, how); codeOf(err) != `funds "`+how+`"` {
				t.Errorf("a handler's %s error: %s", how, codeOf(err))
			}
		}
		if _, err := charge.Run(ctx, lab, "plain"); err == nil || errors.Is(err, errFunds) {
			t.Errorf("an error without a code: %v", err)
		}
		for range 2 { // the second gets the remembered answer
			if err := actor.Ask(ctx, lab, "ask", nil, entropy.WithKey("k")); codeOf(err) != `funds "ask"` || !errors.Is(err, job.ErrRejected) {
				t.Errorf("an ask: %s", codeOf(err))
			}
		}
		err := actor.Send(ctx, lab, "child")
		await.Elapse(time.Minute)
		var seen []string
		if err := errors.Join(err, actor.Ask(ctx, lab, "", &seen)); err != nil || strings.Join(seen, ", ") != `funds "child", funds "action"` {
			t.Errorf("the turns have seen %q: %v", seen, err)
		}
	})
}

func TestHandlerDoesNotRoundIntegers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		echo := job.Define[map[string]any, map[string]any]("echo")
		lab := entropytest.Serve(t, echo.Handle(func(_ context.Context, m map[string]any) (map[string]any, error) { return m, nil }))
		if out, err := echo.Run(t.Context(), lab, map[string]any{"id": 1<<60 + 1}); err == nil || !strings.Contains(err.Error(), "would be rounded") {
			t.Errorf("got %v, %v", out, err)
		}
		if out, err := echo.Run(t.Context(), lab, map[string]any{"large": 1e20, "micros": 1<<52 + 1}); err != nil || out["large"] != 1e20 {
			t.Errorf("got %v, %v", out, err)
		}
	})
}

func TestDetailsThatCannotBeSentKeepTheCode(t *testing.T) {
	for want, details := range map[string]any{"at most 32768": strings.Repeat("x", 40_000), "would be lost": struct{ n int }{1}} {
		if err := errFunds.With(details); !errors.Is(err, errFunds) || err.Details != nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a message with %q", err, want)
		}
	}
}
