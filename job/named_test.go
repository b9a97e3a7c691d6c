package job

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestRollbackDropsOnlyEmptyFields(t *testing.T) {
	type older struct {
		N     int
		Items []struct{ ID int }
		Owed  map[string]int
	}
	const known = `"N":1,"Owed":{"ann":0},"Items":[{"ID":0,"New":""}]`
	for added, empty := range map[string]bool{
		`0`: true, `""`: true, `false`: true, `null`: true, `[]`: true, `{}`: true, `"0001-01-01T00:00:00Z"`: true, `{"A":0,"B":{"C":null}}`: true,
		`1`: false, `0.5`: false, `"0"`: false, `true`: false, `[0]`: false, `{"A":0,"B":{"C":1}}`: false, `{"ann":{}}`: false, `1e-400`: false,
	} {
		for _, text := range []string{`{` + known + `,"Added":` + added + `}`, `{` + strings.Replace(known, `""`, added, 1) + `}`} {
			state, err := decodeState[older]([]byte(text))
			if (err == nil) != empty {
				t.Errorf("%s: error %v", text, err)
			} else if got, _ := json.Marshal(state); empty && string(got) != `{"N":1,"Items":[{"ID":0}],"Owed":{"ann":0}}` {
				t.Errorf("%s is decoded as %s", text, got)
			}
		}
	}
	if _, err := decodeState[older]([]byte(`{"Added":0,"N":""}`)); err == nil {
		t.Error("a known field with another type is accepted")
	}
}

// storedKinds accepts every message, and counts how often its kinds are listed.
type storedKinds struct {
	Lab
	kinds []jobs.ActorKind
	lists int
}

func (s *storedKinds) SendNamed(context.Context, jobs.NamedMessage) (jobs.NamedReceipt, error) {
	return jobs.NamedReceipt{Number: 1}, nil
}

func (s *storedKinds) Kinds(context.Context, string) ([]jobs.ActorKind, error) {
	s.lists++
	return append([]jobs.ActorKind{{Tenant: "other", Name: "k"}}, s.kinds...), nil
}

func TestIgnoredOptionsAreReportedOnce(t *testing.T) {
	var log strings.Builder
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	comparedKinds.Clear()
	lab := &storedKinds{kinds: []jobs.ActorKind{{Tenant: jobs.DefaultTenant, Name: "k", Spec: Spec{Command: []string{"k"}, Queue: "default",
		RunTimeout: Duration(time.Minute), Env: map[string]string{"KEY": "(hidden)", "MORE": "1"}}}}}
	send := func(options ...Option) {
		for range 2 {
			if err := DefineActor[int, int]("k", options...).Named("a").Send(t.Context(), lab, 1); err != nil {
				t.Fatal(err)
			}
		}
	}
	send()
	send(With(func(s *Spec) { s.RunTimeout, s.Env = Duration(time.Minute), map[string]string{"KEY": "secret"} }))
	if log.Len() > 0 || lab.lists != 1 {
		t.Errorf("after %d listings, unchanged options are reported: %s", lab.lists, &log)
	}
	send(With(func(s *Spec) { s.RunTimeout, s.Priority = Duration(time.Hour), 3 }))
	if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "kind=k fields=priority,run_timeout") {
		t.Errorf("the log is %q", text)
	}
}
