package main

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// said is the output of go test -json for five tests: one passes, one fails, one is skipped without a reason, one is
// skipped with a reason, and one is skipped in one run and passes in another.
const said = `{"Action":"run","Package":"github.com/entropy-fabric/entropy/fabric","Test":"TestSlow"}
{"Action":"pass","Package":"github.com/entropy-fabric/entropy/fabric","Test":"TestSlow","Elapsed":12.5}
{"Action":"output","Package":"github.com/entropy-fabric/entropy/fabric","Test":"TestBroken","Output":"    a_test.go:7: it broke\n"}
{"Action":"output","Package":"github.com/entropy-fabric/entropy/fabric","Test":"TestBroken","Output":"    process.go:37: entropy wrote:\n        a log\n"}
{"Action":"output","Package":"github.com/entropy-fabric/entropy/fabric","Test":"TestBroken","Output":"--- FAIL: TestBroken (0.50s)\n"}
{"Action":"fail","Package":"github.com/entropy-fabric/entropy/fabric","Test":"TestBroken","Elapsed":0.5}
{"Action":"output","Package":"github.com/entropy-fabric/entropy","Test":"TestDisk","Output":"=== RUN   TestDisk\n"}
{"Action":"output","Package":"github.com/entropy-fabric/entropy","Test":"TestDisk","Output":"    b_test.go:9: mounting needs root: say so\n"}
{"Action":"output","Package":"github.com/entropy-fabric/entropy","Test":"TestDisk","Output":"--- SKIP: TestDisk (0.00s)\n"}
{"Action":"skip","Package":"github.com/entropy-fabric/entropy","Test":"TestDisk","Elapsed":0}
{"Action":"skip","Package":"github.com/entropy-fabric/entropy","Test":"TestMute","Elapsed":0}
{"Action":"skip","Package":"github.com/entropy-fabric/entropy/actors/sim","Test":"TestBoth","Elapsed":0}
{"Action":"pass","Package":"github.com/entropy-fabric/entropy/actors/sim","Test":"TestBoth","Elapsed":1}
`

func TestReport(t *testing.T) {
	var out strings.Builder
	t.Chdir(t.TempDir())
	r := newReport(&out, ".")
	r.read(strings.NewReader(said))
	if r.print(time.Minute) {
		t.Error("a failed test reads as success")
	}
	const want = `    a_test.go:7: it broke
    process.go:37: entropy wrote:
        a log
The test's own messages:
  a_test.go:7: it broke
--- FAIL: TestBroken (0.50s)

Skipped:
  TestDisk: mounting needs root: say so
  TestMute: no reason given

Failed:
  fabric TestBroken
    a_test.go:7: it broke
    log: fabric-TestBroken.log

Finished in 1m0s. results.txt lists each test's result and time.
2 passed, 1 failed, 2 skipped
`
	if out.String() != want {
		t.Errorf("the report is:\n%s", &out)
	}
	wantLog(t, want, "    a_test.go:7: it broke\n    process.go:37: entropy wrote:\n        a log\n--- FAIL")
	if err := r.save(); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(resultsFile); !strings.HasPrefix(string(got), "FAIL\tfabric TestBroken\nok\tfabric TestSlow\t12.50s\nok\tactors/sim TestBoth\t1.00s\nskip\tTestDisk\t") {
		t.Errorf("the results are %q, %v", got, err)
	}
}

// The integration check selects every test of which the quick check skipped a part for it.
func TestDeferredTests(t *testing.T) {
	var events bytes.Buffer
	for name, tier := range map[string]testenv.Tier{
		"TestA": testenv.TierIntegration, "TestB/part": testenv.TierIntegration, "TestC": testenv.TierRelease,
		"TestJourneys/pool": testenv.TierIntegration, "TestJourneys/upgrade": testenv.TierRelease,
	} {
		for _, action := range []string{"output", "skip"} {
			json.NewEncoder(&events).Encode(event{Action: action, Package: "p", Test: name, Output: "a.go:1: " + tier.SkipReason() + "\na.go:2: cleanup\n"})
		}
	}
	r := newReport(io.Discard, t.TempDir())
	r.read(&events)
	if err := r.save(); err != nil {
		t.Fatal(err)
	}
	deferred, err := readDeferred(r.logs)
	if b := batchOf(testenv.TierIntegration, deferred); err != nil || b.pattern != "^(TestA|TestB)$|^TestJourneys/^(pool)$" || len(b.packages) != 1 {
		t.Errorf("the batch is %+v, %v", b, err)
	}
}

func TestExcerpt(t *testing.T) {
	const (
		log   = "    process.go:37: entropy control wrote:\n        one\n        x.go:1: two\n"
		round = "    a_test.go:5: round\n"
	)
	for name, c := range map[string]struct{ output, want string }{
		"no message":   {"=== RUN   TestA\n--- FAIL: TestA (1s)\n", ""},
		"process logs": {log + "    a_test.go:7: it broke\n        badly\n" + strings.Repeat(log, 20), "  a_test.go:7: it broke|    badly"},
		"journey":      {"    testscript.go:609: WORK=$WORK\n        > exec a\n        FAIL: /stage/a.txtar:3: no /b\n        a log\n", "  a.txtar:3: no /b"},
		"long message": {"    a_test.go:7: a\n" + strings.Repeat("        b\n", 9), "  a_test.go:7: a|    b|    b|    b"},
		"long line":    {"    a_test.go:7: " + strings.Repeat("é", 999), "  a_test.go:7: " + strings.Repeat("é", 287)},
		"panic":        {"panic: no\n\ngoroutine 1:\n\t/a.go:7 +0x1\n", "  panic: no"},
		"many messages": {strings.Repeat(round, 20) + "    a_test.go:7: it broke\n", strings.Repeat("  a_test.go:5: round|", 4) + "  (13 more messages)|" +
			strings.Repeat("  a_test.go:5: round|", 3) + "  a_test.go:7: it broke"},
	} {
		if got := strings.Join(excerpt(c.output), "|"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
