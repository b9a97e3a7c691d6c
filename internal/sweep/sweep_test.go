package sweep

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

func format(fields []field) string {
	var words []string
	for _, f := range fields {
		words = append(words, f.name+"="+f.value)
	}
	return strings.Join(words, " ")
}

var printedLines = map[string]string{
	`acc=0.91, loss=0.2`:                                  "acc=0.91 loss=0.2",
	`a=1,b=-2;c=+.5|d=1e-3`:                               "a=1 b=-2 c=+.5 d=1e-3",
	`final: val/top-1 = 91%, recall@10=0.5.`:              "val/top-1=91 recall@10=0.5",
	`loss=nan a=-nan b=-inf c=Infinity d=1e999`:           "loss=NaN a=NaN b=-Inf c=Inf d=Inf",
	`n=1,000 took=3.2s v=1.2.3 at=12:30 id=5e x=info k=v`: "",
	`see http://host/?page=3 or --lr=0.1`:                 "",
	`train acc=0.99 test acc=0.8`:                         "train_acc=0.99 test_acc=0.8",
	`took=3s acc=1 model=svm acc=2 kernel: rbf acc=3`:     "acc=1 acc_2=2 acc_3=3",
	`100%|██| 9/9 [00:01<00:00, 8.1it/s, loss=0.25]`:      "loss=0.25",
	`loss=tensor(1., device='cuda:0', dtype=16) λ=2`:      "loss=1. λ=2",

	`Accuracy: 0.93`:                                       "Accuracy=0.93",
	`Best test accuracy: 93% (+/- 2)`:                      "accuracy=93",
	`469/469 [====] 2s 4ms/step - loss: 0.21 - acc: 0.93`:  "loss=0.21 acc=0.93",
	`Train loss: 0.2 Val loss: nan | epoch: 3, lr=0.1`:     "Train_loss=0.2 Val_loss=NaN epoch=3 lr=0.1",
	`Test set: Average loss: 0.02, Accuracy: 99/100 (99%)`: "loss=0.02",
	`2s - loss: 0.07 - accuracy: 0.97 - 534ms/epoch`:       "loss=0.07 accuracy=0.97",
	`Top-1 accuracy: 76, Top-5 accuracy: 92`:               "Top-1_accuracy=76 Top-5_accuracy=92",
	`[9] training's auc: 0.99 valid_1's auc: 0.87`:         "training_auc=0.99 valid_1_auc=0.87",
	`[9] train-rmse:0.12 valid-rmse:0.45`:                  "train-rmse=0.12 valid-rmse=0.45",
	`Test accuracy: 0.91 ± 0.02`:                           "accuracy=0.91",
	`result: inference=3`:                                  "inference=3",
	`Started: 12:30, date: 2027-01-04, at 12:30:05`:        "",
	`see http://host:8080 or localhost:80 on cuda:0`:       "",
	`Warning: 3 rows were dropped`:                         "",
	`Error: 404 (Not Found)`:                               "",
	`The answer is: 42.`:                                   "",
	`The model was saved after epoch: 3`:                   "",
	`sizes: 1, 2, 3; range: 1 - 5; took: 3 s`:              "",

	`{"acc": 0.91, "loss": NaN, "ok": true, "note": "a=1, \"b\": 2}", "id": 9007199254740993}`: "acc=0.91 loss=NaN id=9007199254740993",
	`{"test":{"f1":0.5,"per_class":{"0":1}},"curve":[1,{"x":2}],"none":null,"e":{},"n":3}`:     "test.f1=0.5 test.per_class.0=1 n=3",
	`{'acc': np.float64(0.9), 'loss': nan, 'best': SVC(C=1, gamma=2), 7: 1, "it's": 2}`:        "acc=0.9 loss=NaN 7=1 it's=2",
	`Result: {'loss': tensor(0.25, grad_fn=<MeanBackward0>), 'a': array([1, 2])}`:              "loss=0.25",
	`{"pr\u00e9cision\u001b[2J": 1, "": 2}`:                                                    "précision=1",
	`{"acc": 0.9, "loss": 0.`:                                                                  "",
	`params={'C': 1} score=0.5`:                                                                "score=0.5",
	`{a=1, b=2}`:                                                                               "a=1 b=2",
	strings.Repeat(`{"a":`, 10_000):                                                            "",
}

func TestNumbers(t *testing.T) {
	for text, want := range printedLines {
		if got := format(numbersIn(text)); got != want {
			t.Errorf("%.100s: %q, want %q", text, got, want)
		}
	}
	if n := len(numbersIn(strings.Repeat("x=1 ", 1000))); n != maxNumbers {
		t.Errorf("a line has %d numbers", n)
	}
}

func FuzzNumbers(f *testing.F) {
	for text := range printedLines {
		f.Add(text[:min(len(text), 200)])
	}
	f.Fuzz(func(t *testing.T, text string) {
		seen := map[string]bool{}
		for _, n := range numbersIn(lastLine(text, true, true).text) {
			if v := valueOf(n.value); seen[n.name] || v != v && n.value != "NaN" {
				t.Fatalf("%q: %v", text, n)
			}
			seen[n.name] = true
		}
	})
}

// output is a job's state and output.
type output struct {
	state          entropy.State
	stdout, stderr string
	chunk          entropy.LogChunk
	err            error
}

func (o output) Log(_ context.Context, q entropy.LogQuery) (entropy.LogChunk, error) {
	text := map[string]string{"stdout": o.stdout, "stderr": o.stderr}[q.Stream]
	o.chunk.Data, o.chunk.Next, o.chunk.EOF = []byte(text[max(0, len(text)+int(q.Offset)):]), int64(len(text)), o.state.Terminal()
	return o.chunk, o.err
}

func (o output) member(t *testing.T, index int, params ...string) Member {
	t.Helper()
	now, env := time.Unix(1000, 0), map[string]string{}
	for _, p := range params {
		name, value, _ := strings.Cut(p, "=")
		env[name], env["ENTROPY_PARAMS"] = value, env["ENTROPY_PARAMS"]+" "+name
	}
	j := &entropy.Job{ID: entropy.MemberID("a", index), State: o.state, StartedAt: new(now.Add(-1500 * time.Millisecond)), Spec: entropy.JobSpec{Env: env}}
	m, err := Read(t.Context(), o, index, j, j, now)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestLastLine(t *testing.T) {
	const ok, failed, running = entropy.Succeeded, entropy.Failed, entropy.Running
	long := func(n int) string { return `{"pad": "` + strings.Repeat("x", n) + `", "a": 1} ` }
	for name, c := range map[string]struct {
		output
		line, numbers string
	}{
		"blank lines":       {output{state: ok, stdout: "a=0\r\na=1\r\n \n\x1b[0m\n" + strings.Repeat("\n", shortTail)}, "a=1", "a=1"},
		"no newline":        {output{state: ok, stdout: "a=0\na=1"}, "a=1", "a=1"},
		"progress bar":      {output{state: ok, stdout: "\r10% a=0\b\b\r100%\ta=1\r    \r"}, "100% a=1", "a=1"},
		"colors":            {output{state: ok, stdout: "\x1b]0;title\a\x1b[1;32ma\x1b(B\x1b[m=\x1b[K1\u202e\n"}, "a=1", "a=1"},
		"a warning":         {output{state: ok, stdout: "a=1\n", stderr: "not converged (status=1)\n"}, "a=1", "a=1"},
		"only stderr":       {output{state: ok, stderr: "not converged (status=1)\n[entropy: a note]\n"}, "not converged (status=1)", ""},
		"an error":          {output{state: failed, stdout: "a=1\n", stderr: "Traceback\nValueError\n"}, "ValueError", ""},
		"a silent failure":  {output{state: failed, stdout: "a=1\n"}, "a=1", "a=1"},
		"half a line":       {output{state: running, stdout: "a=0.25\na=0.1"}, "a=0.25", "a=0.25"},
		"half a first line": {output{state: running, stdout: "a=0.1"}, "a=0.1", ""},
		"a long line":       {output{state: ok, stdout: long(shortTail)}, `{"pad": "` + strings.Repeat("x", maxShown-10) + "…", "a=1"},
		"a huge line":       {output{state: ok, stdout: "a=1\n" + strings.Repeat("x", longTail) + " b=2\n"}, "…" + strings.Repeat("x", maxShown-5) + " b=2", ""},
		"pruned":            {output{state: ok, chunk: entropy.LogChunk{Pruned: true}}, "[entropy: output was pruned]", ""},
		"lost":              {output{state: ok, stdout: "a=1\n", chunk: entropy.LogChunk{Cut: true}}, "[entropy: output is incomplete]", ""},
		"deleted":           {output{state: ok, err: entropy.Errorf(entropy.CodeNotFound, "deleted")}, "[entropy: output was deleted]", ""},
	} {
		if m := c.member(t, 0); LastLine(&m.row) != c.line || format(m.numbers) != c.numbers {
			t.Errorf("%s: %q with %q, want %q with %q", name, LastLine(&m.row), format(m.numbers), c.line, c.numbers)
		}
	}
}

func exampleTable(t *testing.T) service.ArrayTable {
	printed := func(line string) output { return output{state: entropy.Succeeded, stdout: line} }
	return NewTable([]Member{
		printed("lr=0.001 acc=nan seed=1").member(t, 0, "lr=1e-3", "seed=1", "state=+A1"),
		printed("=1+1").member(t, 1, "lr=0.1", "seed=2", "state=b"),
		printed("lr=0.1 acc=10 seed=7 duration=3").member(t, 2, "lr=0.1", "seed=3", "state=a"),
		printed(`{"acc": -9, "@x": 1}`).member(t, 3, "lr=auto", "seed=4", "state=a"),
	})
}

func TestCSV(t *testing.T) {
	const want = `member,lr,seed,param.state,acc,output.seed,output.duration,'@x,state,duration,job,last_line
0,1e-3,1,'+A1,NaN,1,,,succeeded,1.500,a.0,lr=0.001 acc=nan seed=1
1,0.1,2,b,,,,,succeeded,1.500,a.1,'=1+1
2,0.1,3,a,10,7,3,,succeeded,1.500,a.2,lr=0.1 acc=10 seed=7 duration=3
3,auto,4,a,-9,,,1,succeeded,1.500,a.3,"{""acc"": -9, ""@x"": 1}"
`
	var got strings.Builder
	if err := WriteCSV(&got, new(exampleTable(t))); err != nil || got.String() != want {
		t.Errorf("%v:\n%s", err, &got)
	}
}

func TestSort(t *testing.T) {
	for order, want := range map[string]string{"acc": "3201", "-acc": "2301", "lr": "0123", "-lr": "1203", "-param.state": "1230", "-duration": "0123"} {
		table, got := exampleTable(t), ""
		err := Sort(&table, order)
		for _, r := range table.Rows {
			got += fmt.Sprint(r.Member)
		}
		if err != nil || got != want {
			t.Errorf("by %s: %s, want %s: %v", order, got, want, err)
		}
	}
	for order, want := range map[string]string{"loss": "3102", "-loss": "1320", "lr": "0123"} {
		var members []Member
		for i, o := range []output{
			{state: entropy.Failed, stdout: "loss=0\n"}, {state: entropy.Succeeded, stdout: "loss=2\n"},
			{state: entropy.Running, stdout: "loss=9\n"}, {state: entropy.Succeeded, stdout: "loss=1\n"},
		} {
			members = append(members, o.member(t, i, fmt.Sprint("lr=", i)))
		}
		table, got := NewTable(members), ""
		err := Sort(&table, order)
		for _, r := range table.Rows {
			got += fmt.Sprint(r.Member)
		}
		if err != nil || got != want {
			t.Errorf("with unsuccessful members, by %s: %s, want %s: %v", order, got, want, err)
		}
	}
	if err := Sort(new(exampleTable(t)), "accuracy"); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("an unknown column: %v", err)
	}
}

func TestHiddenParameters(t *testing.T) {
	j := &entropy.Job{Spec: entropy.JobSpec{Env: map[string]string{jobs.EnvLine: "secret"}}}
	shown := &entropy.Job{Spec: entropy.JobSpec{Env: map[string]string{jobs.EnvLine: redact.Hidden}}}
	m, err := Read(t.Context(), nil, 0, j, shown, time.Time{})
	if table := NewTable([]Member{m}); err != nil || !table.Hidden || len(table.Parameters)+len(table.Rows[0].Values) > 0 {
		t.Errorf("%+v, %v", table, err)
	}
}
