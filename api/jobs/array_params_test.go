package jobs_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

func param(name string, values ...string) jobs.Param { return jobs.Param{Name: name, Values: values} }

func expandArray(t *testing.T, template jobs.JobSpec, array jobs.ArraySpec) []jobs.GroupJob {
	t.Helper()
	g, err := jobs.NewGroup([]jobs.Submission{{ID: "a", Spec: template, Array: &array}}, "", time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	return g.Jobs
}

func TestPlaceholders(t *testing.T) {
	grid := []jobs.Param{param("lr", "0.10", "1e-3"), param("seed", "007", "8")}
	for _, c := range []struct {
		array      jobs.ArraySpec
		text, want string
	}{
		{jobs.ArraySpec{Params: grid}, "{}:{lr}/{seed}", "0:0.10/007|1:0.10/8|2:1e-3/007|3:1e-3/8"},
		{jobs.ArraySpec{Params: grid, Zip: true}, "{lr}{seed}", "0.10007|1e-38"},
		{jobs.ArraySpec{Params: []jobs.Param{param("a", "{b}{}"), param("b", "{a}")}}, "{a} {b}", "{b}{} {a}"},
		{jobs.ArraySpec{Params: []jobs.Param{param("a", "1")}}, `${a} {b} {"k":{a}} {.stem} {a {`, `${a} {b} {"k":1} {.stem} {a {`},
		{jobs.ArraySpec{Params: []jobs.Param{param("f", "in/a.b.csv", ".rc", "x.d/y/", "")}}, "{f.stem}", "a.b|.rc|y|"},
		{jobs.ArraySpec{Lines: []string{"in/{}.wav"}}, "{} {.stem} {stem}", "in/{}.wav {} {stem}"},
		{jobs.ArraySpec{Lines: []string{"a.b"}, Replace: "@@"}, "@@@ {} {.stem}", "a.b@ {} {.stem}"},
		{jobs.ArraySpec{First: 3, Last: 3}, "${}", "$3"},
	} {
		template := jobs.JobSpec{Command: []string{"echo", c.text}, Env: map[string]string{jobs.EnvLine: "of a cloned member"}}
		var got []string
		for _, m := range expandArray(t, template, c.array) {
			got, m.Spec.Array = append(got, m.Spec.Command[1]), nil
			if again := template.FillFor(&m.Spec); !reflect.DeepEqual(again, m.Spec) {
				t.Errorf("%s filled from the member's spec: %+v, want %+v", c.text, again, m.Spec)
			}
		}
		if strings.Join(got, "|") != c.want {
			t.Errorf("%s became %q, want %s", c.text, got, c.want)
		}
	}
}

func TestParamsInVariablesAndArtifacts(t *testing.T) {
	template := jobs.JobSpec{Command: []string{"x"}, Artifacts: []string{"{a}.{png,txt}"},
		Env: map[string]string{"OUT": "{a}-{}", "FORMAT": "{a}", jobs.EnvLiteral: "FORMAT"}}
	s := expandArray(t, template, jobs.ArraySpec{Params: []jobs.Param{param("b", "{a}"), param("a", "*")}})[0].Spec
	got := append(s.ParamNames(), s.Env["b"], s.Env["OUT"], s.Env["FORMAT"], s.Artifacts[0], template.Env["OUT"])
	if want := []string{"b", "a", "{a}", "*-0", "{a}", `\*.{png,txt}`, "{a}-{}"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	batch := jobs.JobSpec{Batch: new(jobs.Batch), Env: map[string]string{"FIND": "-exec rm {} +"}}
	if got := batch.FillFor(&s).Env["FIND"]; got != batch.Env["FIND"] {
		t.Errorf("a batch job's variable became %q", got)
	}
}

func TestInvalidParams(t *testing.T) {
	var overflowing []jobs.Param
	for i := range 64 {
		overflowing = append(overflowing, param(fmt.Sprint("p", i), "0", "1"))
	}
	for want, array := range map[string]jobs.ArraySpec{
		"more than 10000 combinations": {Params: overflowing},
		"exceed 64 MiB":                {Params: append(overflowing[:13:13], param("a", strings.Repeat("x", 9000)))},
		"given twice":                  {Params: []jobs.Param{param("a", "1"), param("a", "2")}},
		"has no values":                {Params: []jobs.Param{param("a", "1"), param("b")}},
		"b has 2 values, but a has 1":  {Params: []jobs.Param{param("a", "1"), param("b", "1", "2")}, Zip: true},
		"invalid parameter name":       {Params: []jobs.Param{param("a b", "1")}},
		"rename it":                    {Params: []jobs.Param{param("PATH", "1")}},
		"NUL":                          {Params: []jobs.Param{param("a", "\x00")}},
		"cannot also have":             {Params: overflowing[:1], Last: 2},
		"needs params":                 {Zip: true},
	} {
		if err := array.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
