package redact

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
)

// attrsOf lists the unredacted attrs types of each entity kind.
var attrsOf = map[string][]any{
	entropy.KindJob:     {entropy.JobAttrs{}},
	jobs.KindArray:      {jobs.Array{}},
	jobs.KindActorKind:  {jobs.ActorKind{}},
	core.KindWorker:     {jobs.WorkerAttrs{}},
	core.KindToken:      {auth.Token{}, auth.TokenUse{}},
	auth.KindEnrollment: {auth.Enrollment{}},
	schedules.KindSchedule: {struct { // what schedule events carry
		Spec *entropy.ScheduleSpec `json:"spec"`
	}{}},
	service.KindPolicy: {struct {
		Policy *entropy.Policy `json:"policy"`
	}{}},
	actions.KindAction: {actions.ActionSpec{}, actions.ActionReport{}},
}

// suspicious matches field names that suggest a secret, or a value derived from one.
var suspicious = regexp.MustCompile(`(^|_)(hash|checksum|secret|key|nonce|env|password|pass|credential|private|pem|seed)(_|$)`)

// harmless lists the fields that look suspicious but hold no secret.
var harmless = map[string]string{
	"job.spec.concurrency_key":          "a name that a user gave",
	"kind.spec.concurrency_key":         "as for a job",
	"array.spec.concurrency_key":        "as for a job",
	"schedule.spec.job.concurrency_key": "as for a job",
}

// canary is a marker that must not appear in any published event.
const canary = "1357924680"

// fill recursively sets every settable field of v. It puts the canary in fields with a suspicious name, and in
// everything nested in them.
func fill(v reflect.Value, secret bool, depth int) {
	if depth > 8 {
		return
	}
	word := "plain"
	if secret {
		word = canary
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), secret, depth+1)
	case reflect.String:
		v.SetString(word)
	case reflect.Uint32, reflect.Uint64:
		n, _ := strconv.ParseUint(word, 10, 32)
		v.SetUint(n)
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() {
			v.SetBytes([]byte(strconv.Quote(word)))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), secret, depth+1)
	case reflect.Map:
		k, x := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(k, false, depth+1)
		fill(x, secret, depth+1)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(k, x)
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			return
		}
		for i := range v.NumField() {
			name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
			if v.Field(i).CanSet() && name != "-" {
				fill(v.Field(i), secret || suspicious.MatchString(name) && name != "concurrency_key", depth+1)
			}
		}
	}
}

// fieldsBelow calls f with the path of every field.
func fieldsBelow(t reflect.Type, path string, depth int, f func(path, name string)) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || depth > 8 {
		return
	}
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name != "" && name != "-" {
			f(path+"."+name, name)
			fieldsBelow(field.Type, path+"."+name, depth+1, f)
		}
	}
}

// proves S-2, A-1: no published event holds a secret, or a hash of one. The test recognizes secret fields by their
// names, so it also covers fields that are added later.
func TestNoSecretIsPublished(t *testing.T) {
	for kind, types := range attrsOf {
		for _, typ := range types {
			v := reflect.New(reflect.TypeOf(typ)).Elem()
			fill(v, false, 0)
			attrs, err := json.Marshal(v.Addr().Interface())
			must(t, err)
			e := entropy.Event{EntityID: core.Entity(kind, "x"), Attrs: attrs}
			out := string(Attrs(&e))
			if strings.Contains(out, canary) {
				t.Errorf("%s %T is published as %s", kind, typ, out)
			}
			if !strings.Contains(out, "plain") && !strings.Contains(out, "joined_at") {
				t.Errorf("nothing is left of %s %T: %s", kind, typ, out)
			}
			fieldsBelow(reflect.TypeOf(typ), kind, 0, func(path, name string) {
				if suspicious.MatchString(name) && name == "concurrency_key" && harmless[path] == "" {
					t.Errorf("%s sounds like a secret: give it a rule, or a reason here", path)
				}
			})
		}
	}
}

// proves S-2: redaction preserves the fields that are not secret.
func TestExportedKeepsTheRest(t *testing.T) {
	for in, want := range map[string]struct{ entity, out string }{
		`{"spec":{"name":"n","env":{"TOKEN":"x","B":"y"}},"spec_hash":"h","state":"pending"}`: {"job:1", `{"spec":{"name":"n","env":{"B":"(hidden)","TOKEN":"(hidden)"}},"state":"pending"}`},
		`{"attempt": 1}`: {"job:1", `{"attempt": 1}`},
		`{"id":"t","role":"admin","hash":"h","key_hash":"k","later":"added"}`: {"token:t", `{"id":"t","role":"admin"}`},
		`{"a":1}`:                              {"novelty:1", `{"bytes":7,"withheld":"there is no rule for events of this kind"}`},
		`{"spec":null}`:                        {"job:1", `{"spec":null}`},
		`{"spec":{"\u0065nv":{"A":"secret"}}}`: {"job:1", `{"spec":{"env":{"A":"(hidden)"}}}`},
	} {
		if got := string(Attrs(&entropy.Event{EntityID: want.entity, Attrs: json.RawMessage(in)})); got != want.out {
			t.Errorf("%s becomes %s, want %s", in, got, want.out)
		}
	}
}

// proves S-2: every entity kind has a redaction rule.
func TestEveryKindHasARule(t *testing.T) {
	constant := regexp.MustCompile(`(?m)^(?:const)?\s*(Kind\w+)\s*=\s*"([a-z_]+)"`)
	use := regexp.MustCompile(`\bEntity\((?:\w+\.)?(Kind\w+),`)
	kinds, used := map[string]string{}, map[string]bool{}
	err := filepath.WalkDir("../../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || filepath.Ext(path) != ".go" {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range constant.FindAllStringSubmatch(string(text), -1) {
			kinds[m[1]] = m[2]
		}
		for _, m := range use.FindAllStringSubmatch(string(text), -1) {
			used[m[1]] = true
		}
		return err
	})
	must(t, err)
	for name := range used {
		if _, ok := exports[kinds[name]]; !ok {
			t.Errorf("%s = %q has no rule in exports", name, kinds[name])
		}
	}
	if len(used) < 7 {
		t.Errorf("only %d kinds were found", len(used))
	}
	for kind := range attrsOf {
		if _, ok := exports[kind]; !ok {
			t.Errorf("%s has attrs and no rule", kind)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRequestsHideVariablesInEverySpelling(t *testing.T) {
	for _, request := range []string{
		`{"command":"submit_job","args":{"spec":{"name":"plain","env":{"A":"CANARY"}}}}`,
		`{"Command":"submit_job","ARGS":{"Spec":{"name":"plain","ENV":{"A":"CANARY"}}}}`,
		`{"command":"submit\u005fjob","args":{"spec":{"name":"plain","\u0065nv":{"A":"CANARY"}}}}`,
		`{"command":"submit_job","args":{"spec":{"name":"plain","env":["A=CANARY"]}}}`,
		`{"command":"plain","on_failure":{"command":"submit_job","args":{"spec":{"env":{"A":"CANARY"}}}}}`,
		`{"command":"for_each","args":{"entities":["plain"],"action":{"command":"submit_job","args":{"spec":{"env":{"A":"CANARY"}}}}}}`,
	} {
		envelope := `{"attrs":` + request + `}`
		letter, err := json.Marshal(entropy.DeadLetter{Raw: []byte(envelope)})
		must(t, err)
		var shown struct{ Letter entropy.DeadLetter }
		must(t, json.Unmarshal(Attrs(&entropy.Event{EntityID: "deadletter:d", Attrs: []byte(`{"letter":` + string(letter) + `}`)}), &shown))
		action, err := json.Marshal(Action(&actions.Action{Request: []byte(envelope), Digest: "CANARY", Spec: actions.ActionSpec{Args: []byte(request)}}))
		must(t, err)
		for _, out := range [][]byte{
			Attrs(&entropy.Event{EntityID: "action:a", Attrs: []byte(`{"digest":"CANARY","request":` + envelope + `}`)}),
			Attrs(&entropy.Event{EntityID: "schedule:s", Attrs: []byte(`{"spec":{"action":` + envelope + `}}`)}),
			shown.Letter.Raw, action,
		} {
			if strings.Contains(string(out), "CANARY") || !strings.Contains(string(out), "plain") {
				t.Errorf("%s is shown as %s", request, out)
			}
		}
		if cut := Message([]byte(strings.ReplaceAll(envelope[:len(envelope)-1], `\u005f`, "_"))); cut != nil {
			t.Errorf("a truncated request is shown as %s", cut)
		}
	}
}
