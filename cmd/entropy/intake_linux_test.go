package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// purchaseStep is one row of a purchasing log.
type purchaseStep struct {
	at           time.Time
	order, took  int
	step, result string
}

// purchases returns a log in time order. Orders overlap, and some steps share a time, within an order and across orders.
// In the last quarter packing is slow, payments fail, and some orders are never shipped.
func purchases(r *rand.Rand, orders int) (log []purchaseStep) {
	for order := range orders {
		at := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC).Add(90 * 24 * time.Hour / time.Duration(orders) * time.Duration(order)).Truncate(time.Minute)
		for _, step := range []string{"received", "approved", "packed", "paid", "shipped"} {
			s := purchaseStep{at, 1_000_000 + order, 100 + r.IntN(40), step, "ok"}
			switch {
			case 4*order < 3*orders:
			case step == "packed":
				s.took *= 6
			case step == "paid" && r.IntN(2) == 0:
				s.result = "failed"
			case step == "shipped" && r.IntN(20) == 0:
				continue
			}
			log, at = append(log, s), at.Add(time.Duration(r.IntN(8))*time.Hour)
		}
	}
	slices.SortStableFunc(log, func(a, b purchaseStep) int { return a.at.Compare(b.at) })
	return log
}

func (s purchaseStep) row() string {
	return fmt.Sprintf("%s,%d,%s,%s,%d\n", s.at.Format(time.DateTime), s.order, s.step, s.result, s.took)
}

func (s purchaseStep) envelope() string {
	return fmt.Sprintf(`{"ts":%q,"event_type":"shop.step","entity_id":"order:all","correlation_id":"order:%d","source":{"system":"shop"},`+
		`"tags":{"step":%q,"outcome":%q},"attrs":{"latency_sec":%d}}`+"\n", s.at.Format(time.RFC3339), s.order, s.step, s.result, s.took)
}

// intakeBed is a control plane that takes events from files and from NATS.
type intakeBed struct {
	*testbed.Bed
	control *testbed.Process
	client  *entropy.Client
	nats    *bufio.ReadWriter // the connection of a source
}

func newIntakeBed(t testing.TB) *intakeBed {
	t.Helper()
	b, address := &intakeBed{Bed: testbed.New(t)}, testenv.FreeAddress(t)
	b.control = b.Control("--no-bus=false --nats-listen " + address)
	token := strings.TrimSpace(b.Until("entropy token create --role source --name shop 2>/dev/null"))
	var err error
	b.client, err = entropy.NewClient(entropy.ClientConfig{Server: b.control.URL(), Token: strings.TrimSpace(b.Read("control/admin.token"))})
	b.check(err)
	conn, err := net.Dial("tcp", address)
	b.check(err)
	t.Cleanup(func() { conn.Close() })
	b.check(conn.SetDeadline(time.Now().Add(await.Within(time.Minute))))
	b.nats = bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
	fmt.Fprintf(b.nats, `CONNECT {"verbose":false,"user":"shop","pass":%q}`+"\r\nSUB _INBOX.acks 1\r\nPING\r\n", token)
	b.awaitLines("PONG", 1)
	return b
}

func (b *intakeBed) check(err error) {
	if b.TB.Helper(); err != nil {
		b.TB.Fatal(err)
	}
}

func (b *intakeBed) write(name, header string, log []purchaseStep, line func(purchaseStep) string) {
	text := []byte(header)
	for _, s := range log {
		text = append(text, line(s)...)
	}
	b.check(os.WriteFile(filepath.Join(b.Dir, name), text, 0o644))
}

// publish sends events over NATS, without waiting. The reply subject may be "".
func (b *intakeBed) publish(log []purchaseStep, reply string) {
	for _, s := range log {
		e := s.envelope()
		fmt.Fprintf(b.nats, "PUB events.normalized.shop %s %d\r\n%s\r\n", reply, len(e), e)
	}
	b.check(b.nats.Flush())
}

// awaitLines reads from NATS until n lines have begun with prefix.
func (b *intakeBed) awaitLines(prefix string, n int) {
	for n > 0 {
		b.check(b.nats.Flush())
		line, err := b.nats.ReadString('\n')
		if b.check(err); strings.HasPrefix(line, prefix) {
			n--
		} else if line == "PING\r\n" {
			fmt.Fprint(b.nats, "PONG\r\n")
		}
	}
}

// awaitAnalyzed waits until the analyzer has seen n events, and has read back its own findings.
func (b *intakeBed) awaitAnalyzed(n int) {
	await.Until(b.TB, "the analyzer to catch up", func() bool {
		st, err := b.client.Entropy(b.TB.Context(), false)
		if err != nil || st.Health.Events < uint64(n) {
			return false
		}
		page, err := b.client.Ledger(b.TB.Context(), entropy.LedgerFilter{After: st.Row, Limit: 1})
		return err == nil && len(page.Entries) == 0
	})
}

// alarms returns the sorted findings of entropy surprise, one on each line.
func (b *intakeBed) alarms(flags string) string {
	var found []entropy.Deviation
	b.check(json.Unmarshal([]byte(b.Sh("entropy surprise --all --limit 1000 -o json %s 2>/dev/null", flags)), &found))
	var lines []string
	for _, d := range found {
		lines = append(lines, fmt.Sprintln(d.At, d.EntityID, d.CorrelationID, d.Step, d.Channel, d.Bounded, d.Ended, int(d.Bits), d.Why))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// proves E-1, E-5: the same events give the same alarms as a file in any order, in parts, and in time order over NATS,
// both locally and in a control plane.
func TestEveryWayInGivesTheSameAlarms(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for seed := range testenv.Count(1, 20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { testEveryWayIn(t, rand.New(rand.NewPCG(uint64(seed), 0))) })
	}
}

func testEveryWayIn(t *testing.T, r *rand.Rand) {
	log, b := purchases(r, 360), newIntakeBed(t)
	b.publish(log, "")
	b.awaitAnalyzed(len(log))
	want := b.alarms("")
	for _, word := range []string{"slower", "outcome", "missing"} {
		if !strings.Contains(want, word) {
			t.Fatalf("no alarm over NATS says %s:\n%s", word, want)
		}
	}
	reversed, byCase, shuffled := slices.Clone(log), slices.Clone(log), slices.Clone(log)
	slices.Reverse(reversed)
	slices.SortStableFunc(byCase, func(a, b purchaseStep) int { return b.order - a.order })
	r.Shuffle(len(log), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	months, branches := make([][]purchaseStep, log[len(log)-1].at.Month()), make([][]purchaseStep, 3)
	for _, s := range log {
		months[s.at.Month()-1], branches[s.order%3] = append(months[s.at.Month()-1], s), append(branches[s.order%3], s)
	}
	for way, parts := range map[string][][]purchaseStep{"newest first": {reversed}, "by case": {byCase}, "shuffled": {shuffled},
		"monthly": months, "overlapping": slices.Concat(branches, months[1:2])} {
		t.Run(way, func(t *testing.T) {
			b, events := newIntakeBed(t), "--source shop"
			for i, part := range parts {
				name := fmt.Sprintf("part%d.csv", i)
				b.write(name, "timestamp,order_id,activity,result,duration_s\n", part, purchaseStep.row)
				if events = "--events " + name + " " + events; way == "monthly" {
					b.Sh("entropy import --source shop %s", name)
				}
			}
			b.Sh("entropy import --source shop *.csv")
			b.awaitAnalyzed(len(log))
			for _, flags := range []string{"", events} {
				if got := b.alarms(flags); got != want {
					t.Errorf("entropy surprise %s:\n%s\nover NATS:\n%s", flags, got, want)
				}
			}
		})
	}
}

// used returns the control plane's CPU time in microseconds, and the bytes that it has written to disk.
func (b *intakeBed) used() (cpu, written float64) {
	field := func(file, after string, i int) float64 {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", b.control.Pid(), file))
		b.check(err)
		_, rest, _ := strings.Cut(string(text), after)
		n, err := strconv.ParseFloat(strings.Fields(rest)[i], 64)
		b.check(err)
		return n
	}
	const tick = 10_000
	return tick * (field("stat", ") ", 11) + field("stat", ") ", 12)), field("io", "write_bytes:", 0)
}

// BenchmarkIntake measures what an event costs a control plane with the embedded NATS server, until it is analyzed.
// The sender's CPU time is not counted. Run it with -benchtime 1x. cluster/DESIGN.md has the results.
func BenchmarkIntake(b *testing.B) {
	log := purchases(rand.New(rand.NewPCG(1, 0)), 20_000)
	var imported float64
	measure := func(name string, send func(*intakeBed)) {
		b.Run(name, func(b *testing.B) {
			bed := newIntakeBed(b)
			cpuBefore, writtenBefore := bed.used()
			send(bed)
			bed.awaitAnalyzed(len(log))
			cpu, written := bed.used()
			if cpu -= cpuBefore; name == "import" {
				imported = cpu
			}
			b.ReportMetric(cpu/float64(len(log)), "cpu-µs/event")
			b.ReportMetric((written-writtenBefore)/float64(len(log)), "written-B/event")
			b.ReportMetric(cpu/imported, "×import")
		})
	}
	measure("import", func(bed *intakeBed) {
		bed.write("events.jsonl", "", log, purchaseStep.envelope)
		bed.Sh("entropy import events.jsonl")
	})
	measure("plain", func(bed *intakeBed) { bed.publish(log, "") })
	measure("acknowledged", func(bed *intakeBed) {
		for part := range slices.Chunk(log, 1000) {
			bed.publish(part, "_INBOX.acks")
			bed.awaitLines(`{"stream":"EVENTS_IN"`, len(part))
		}
	})
}
