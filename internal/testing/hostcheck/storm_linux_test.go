package hostcheck

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var stormSeed = flag.Uint64("storm-seed", 1, "the seed of the storm's work and faults")

// stormPiece is a script that submits a workload, and a script that checks its outcome at the end. In both, ID is a
// placeholder for the workload's name. Each submission is retried until it is acknowledged.
type stormPiece struct{ submit, check string }

var stormWork = []stormPiece{
	{`entropy submit --id ID --artifact who -- sh -c 'echo $ENTROPY_ASSIGNMENT_ID | tee who'`,
		`entropy wait ID && entropy artifacts get ID -O ID.out && entropy logs ID 2>/dev/null | cmp - ID.out/who`},
	{`entropy submit --id ID --no-retry -- sh -c 'echo began >>$0' $PWD/ID.runs`,
		`entropy wait ID; test "$(cat ID.runs 2>/dev/null | wc -l)" -le 1 && entropy job ID`},
	{`entropy submit --id ID --key one --max-losses 100 -- sh -c 'flock -n $0/lock sleep 0.3 || touch $0/twice' $PWD`,
		`entropy wait ID && ! test -e twice`},
	{`entropy submit --id ID --secret WORD=word -- sh -c 'test $WORD = sesame'`, `entropy wait ID`},
	{`entropy submit --id ID --array 1-3 --artifact n -- sh -c 'echo {} >n' && entropy submit --id ID-sum --input-from ID -- sh -c 'test $(find $ENTROPY_INPUT_DIR/ -name n | wc -l) = 3'`,
		`entropy wait ID-sum`},
	{`mkdir -p ID.src && echo ID >ID.src/name && entropy submit --id ID --project ID.src -- cat name`, `entropy wait ID && entropy logs ID | grep -x ID`},
	{`entropy submit --id ID --actor -- sh -c 'entropy recv --timeout 1h' && { entropy send ID '"hello"' || entropy wait --timeout 1s ID; }`, `entropy wait ID && entropy logs ID | grep hello`},
	{`entropy submit --id ID --checkpoint -- sh -c 'cd $ENTROPY_CHECKPOINT_DIR; echo saved >state'`, `entropy wait ID`},
	{`entropy submit --id ID --hold -- true && entropy cancel ID`, `entropy job ID | grep canceled`},
	{`echo '{"id":"ID","ts":"2026-01-31T16:42:00Z","event_type":"paid","entity_id":"order:ID"}' | entropy import -`,
		`test $(entropy ledger events --entity order:ID -o jsonl | wc -l) = 1`},
	shortJobs,
}

// shortJobs is an array large enough that workers are allowed to start its members without acknowledging them first (see
// jobs.Grant). Each member must run, must never run twice under one attempt number, and must have its complete output.
var shortJobs = stormPiece{
	`entropy submit --id ID --array 10-39 --max-losses 100 -- sh -c 'echo {} $ENTROPY_ATTEMPT >>$0; echo out-{}-end' $PWD/ID.runs`,
	`entropy wait ID && ! sort ID.runs | uniq -d | grep . && test "$(cut -c1-2 ID.runs | sort -u)" = "$(seq 10 39)" &&
		test "$(entropy logs ID | grep -o 'out-.*' | sort)" = "$(seq -f out-%g-end 10 39)"`,
}

// storm runs a mixed workload under random faults, and checks the result as a user would: in the end every acknowledged
// job exists exactly once, with its files.
func storm(t *testing.T) {
	p := newPairLab(t, true, "")
	t.Logf("seed %d", *stormSeed)
	p.up("w2")
	p.until("echo sesame | entropy secret set word")
	finish := p.load(stormWork)
	random := rand.New(rand.NewPCG(*stormSeed, 2))
	for n := range testenv.Count(4, 25) {
		p.strike(n, random)
	}
	finish()
}

// load keeps submitting the given workloads in turn. The returned function stops it and checks every acknowledged submission.
func (p *pairLab) load(pieces []stormPiece) (finish func()) {
	t := p.T
	var stop atomic.Bool
	pace, acknowledged := time.NewTicker(300*time.Millisecond), make(chan []string, 1)
	go func() {
		var checks []string
		defer func() { acknowledged <- checks }()
		for n, work := 0, rand.New(rand.NewPCG(*stormSeed, 1)).Perm(len(pieces)); ; {
			named := strings.NewReplacer("ENTROPY_ASSIGNMENT_ID", "ENTROPY_ASSIGNMENT_ID", "ID", fmt.Sprint("job", n))
			w := pieces[work[n%len(work)]]
			if out, err := p.try("%s", named.Replace(w.submit)); err == nil {
				checks, n = append(checks, named.Replace(w.check)), n+1
			} else if stop.Load() { // the faults have ended, so this failure is unexpected
				t.Logf("%s: %s", named.Replace(w.submit), out)
			}
			if <-pace.C; t.Context().Err() != nil || stop.Load() && n >= len(work) {
				return
			}
		}
	}()
	return func() {
		stop.Store(true)
		checks := await.Value(t, "the work to end", acknowledged)
		p.paired()
		for _, check := range checks {
			if out, err := p.try("timeout 300 sh -c \"$(cat <<'END'\n%s\nEND\n)\"", check); err != nil {
				t.Errorf("%s: %v\n%s", check, err, out)
			}
		}
		grants := p.until(`entropy events --type job.assigned --limit 1000 -o jsonl | grep '"grant"' | wc -l`)
		t.Logf("%d pieces of work checked, with at least %s grants", len(checks), strings.TrimSpace(grants))
	}
}

// strike applies one fault to a healthy pair, waits until the lab serves again, and then repairs the fault.
func (p *pairLab) strike(n int, random *rand.Rand) {
	primary, standby := p.paired()
	serves := func() { p.until("entropy submit --id after-fault%d --wait -- true", n) }
	victim := []string{primary, primary, standby}[random.IntN(3)]
	other := partner[victim]
	kind := []string{"kill", "kill", "restart", "stop", "freeze", "isolate", "power cut", "kill worker"}[random.IntN(8)]
	p.Logf("%s: %s, which is the %s", kind, victim, p.role(victim))
	switch kind {
	case "kill", "stop":
		p.end(map[string]syscall.Signal{"kill": syscall.SIGKILL, "stop": syscall.SIGTERM}[kind], victim)
		serves()
		p.up(victim)
	case "restart":
		p.kill(victim)
		p.up(victim)
	case "freeze":
		p.signal(victim, syscall.SIGSTOP)
		p.awaitRole(other, "alone")
		p.signal(victim, syscall.SIGCONT)
	case "isolate":
		p.cut(victim, "w", other) // the witness first, or the victim could win its grant between the two cuts
		serves()
		p.heal()
	case "power cut":
		all := []string{"a", "b", "w1", "w2"}
		p.kill(all...)
		random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		p.up(all...)
	case "kill worker":
		p.kill("w1")
		p.up("w1")
	}
	serves()
}
