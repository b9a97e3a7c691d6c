package main

import (
	"strings"
	"testing"
	"time"
)

// What go test -json says of five tests: one passes, one fails, one does not say
// why it was skipped, one says it, and one is skipped in one run and passes in another.
const said = `{"Action":"run","Package":"github.com/entropy-fabric/entropy/fabric","Test":"TestSlow"}
{"Action":"pass","Package":"github.com/entropy-fabric/entropy/fabric","Test":"TestSlow","Elapsed":12.5}
{"Action":"output","Package":"github.com/entropy-fabric/entropy/fabric","Test":"TestBroken","Output":"    a_test.go:7: it broke\n"}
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
	r := newReport(&out)
	r.read(strings.NewReader(said))
	if r.print(time.Minute) {
		t.Error("a failed test reads as success")
	}
	const want = `    a_test.go:7: it broke

Slowest tests:
   12.5 s  fabric TestSlow
    1.0 s  actors/sim TestBoth

Skipped:
  TestDisk: mounting needs root: say so
  TestMute: no reason given

Failed:
  fabric TestBroken

Finished in 1m0s.
2 passed, 1 failed, 2 skipped
`
	if out.String() != want {
		t.Errorf("the report is:\n%s", &out)
	}
}
