package hostcheck

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves I-5: the script in the manual imports each of 100,000 Kafka records into the ledger exactly once, although the
// importers and the control plane are killed repeatedly.
func TestKafkaRecipe(t *testing.T) {
	testenv.Release(t, "services")
	testenv.Program(t, "kcat")
	const partitions, rounds, each = 4, 5, 5000 // the mock cluster keeps 5 MB of each partition
	l := newLab(t)
	manual, err := os.ReadFile("../../../docs/analysis/change-data-capture.md")
	must(t, err)
	must(t, os.WriteFile(l.Dir+"/follow-partition", regexp.MustCompile("(?s)```bash\n(.*?)```").FindSubmatch(manual)[1], 0o755))
	l.Start("kafka", "kcat -C -b unused -X test.mock.num.brokers=1 -t idle")
	var broker string
	await.Until(t, "the mock cluster", func() bool {
		broker = regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(l.Read("kafka.log"))
		return broker != ""
	})
	offset := func(p int) int {
		n, _ := strconv.Atoi(strings.TrimSpace(l.Sh("entropy ledger offset shop.orders %d", p))) // the output "beginning" yields 0
		return n
	}
	control, _ := l.control("")
	for round := range rounds {
		var importers []func()
		for p := range partitions {
			must(t, os.WriteFile(l.Dir+"/changes", changes((round*partitions+p)*each, each), 0o644))
			l.Sh("kcat -P -b %s -t shop.orders -p %d -z gzip -K '|' -l changes", broker, p)
		}
		before := offset(0)
		for p := range partitions {
			c := l.Command(fmt.Sprintf("exec ./follow-partition %s shop.orders %d 2>>import.log", broker, p))
			c.SysProcAttr.Setpgid = true
			must(t, c.Start())
			importers = append(importers, func() { syscall.Kill(-c.Process.Pid, syscall.SIGKILL); c.Wait() })
		}
		await.UntilWithin(t, time.Minute, func() string { return "the first records: " + l.Read("import.log") }, func() bool { return offset(0) > before })
		if round%2 == 0 { // the importers outlive the control plane, and resend their batches
			control.Kill()
			control.Restart()
			control.URL()
		}
		for p := 0; p < partitions && round == rounds-1; p++ {
			await.UntilWithin(t, 2*time.Minute, func() string { return "the last record: " + l.Read("import.log") }, func() bool { <-l.tick.C; return offset(p) == rounds*each })
		}
		for _, kill := range importers {
			kill()
		}
	}
	seen := make(map[string]int)
	for after := uint64(0); ; {
		page := l.Sh("entropy ledger events --type orders. --limit 1000 --after %d -o jsonl", after)
		if page == "" {
			break
		}
		for line := range strings.Lines(page) {
			var entry struct {
				Row   uint64
				Event entropy.Event
			}
			must(t, json.Unmarshal([]byte(line), &entry))
			after = entry.Row
			seen[entry.Event.EntityID]++
		}
	}
	for n := range partitions * rounds * each {
		if times := seen[fmt.Sprintf("orders:n%d", n)]; times != 1 {
			t.Fatalf("change %d is in the ledger %d times", n, times)
		}
	}
	if dead := l.Sh("entropy ledger dead ls -o jsonl"); dead != "" {
		t.Errorf("dead letters: %.500s", dead)
	}
}

// changes returns n inserts as KEY|VALUE lines. The key is not the table's first column.
func changes(first, n int) (lines []byte) {
	now := time.Now().UnixMilli()
	for i := first; i < first+n; i++ {
		lines = fmt.Appendf(lines, `{"number":"n%d"}|{"before":null,"after":{"status":"new","number":"n%[1]d"},"op":"c","ts_ms":%d,`+
			`"source":{"connector":"postgresql","name":"shop","ts_ms":%[2]d,"table":"orders","lsn":%[1]d}}`+"\n", i, now)
	}
	return lines
}
