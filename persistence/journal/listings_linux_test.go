package journal

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

var (
	listProgram  = flag.String("program", "", "the entropy binary that BenchmarkListings measures")
	listBaseline = flag.String("baseline", "", "release 0.4.0, with which BenchmarkListings compares text search")
	listSmall    = flag.Int("small", 20_000, "jobs in the smaller history of BenchmarkListings")
	listLarge    = flag.Int("large", 200_000, "jobs in the larger history, which spans a year")
)

const (
	searchRoute = "jobs?search=thesis"
	yearRoute   = "usage?since=YEAR" // it covers ten times as many hours in the larger history
)

func listingRoutes() (routes []string) {
	for filter := range strings.FieldsSeq(`limit=100 user=old user=user1 tenant=old tenant=lab1 name=thesis name=fit1 queue=old queue=default label=team=old
		label=team=t1 state=succeeded state=canceled state=failed state=pending,running held=true number=1 array=array0 parent=thesis ancestor=thesis
		since=DAY until=FIRST active_since=DAY user=old&state=succeeded search=train.py search=thesis sort=number sort=name sort=-owner sort=state sort=-duration`) {
		routes = append(routes, "jobs?"+filter, "jobs?"+filter+"&collapse=true")
	}
	return append(routes, strings.Fields(`jobs?fold=true jobs?collapse=true&retries=true jobs?array=array0&retries=true
		jobs?tenant=lab1&sort=name jobs.csv?user=old jobs/array0 jobs/array0/failures jobs/thesis/artifacts
		usage usage?by=worker usage?tenant=lab1 `+yearRoute+` disk?tenant=lab1 tenants status attention history waiting workers tokens secrets schedules
		actions dlq commands executors events events?entity=job:thesis events?type=job.canceled ingest/dead ledger ledger?entity=job:thesis
		ledger/actions ledger/steps?from=DAY ledger/transitions?from=DAY`)...)
}

// BenchmarkListings prints the control plane's CPU time for each listing at two sizes of history. It fails if the
// larger costs more than twice as much, or if a text search costs more than a twentieth of the baseline's. Run it
// with "make bench-listings".
func BenchmarkListings(b *testing.B) {
	if *listProgram == "" {
		b.Skip("it needs -program")
	}
	var costs [2]map[string]listingCost
	var baseline map[string]listingCost
	for i, jobs := range []int{*listSmall, *listLarge} {
		dir := b.TempDir()
		times := writeHistory(b, filepath.Join(dir, "journal.db"), jobs)
		if i == 1 && *listBaseline != "" {
			raw(b, filepath.Join(dir, "journal.db"), toFormat11, "PRAGMA user_version=10")
			baseline = measureListings(b, *listBaseline, dir, times, []string{searchRoute, searchRoute + "&collapse=true"})
		}
		costs[i] = measureListings(b, *listProgram, dir, times, listingRoutes())
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintf(table, "route\tms at %d\tms at %d\tratio\t\n", *listSmall, *listLarge)
	for _, route := range listingRoutes() {
		small, large, old, note := costs[0][route], costs[1][route], baseline[route].ms, ""
		switch {
		case old > 0:
			if note = fmt.Sprintf("1/%.0f of the baseline's %.0f ms", old/large.ms, old); 20*large.ms > old {
				b.Fail()
				note += ": TOO SLOW"
			}
		case route == yearRoute || strings.HasPrefix(route, searchRoute):
			note = "scans"
		case large.bytes > 2*small.bytes || large.arrays > 2*small.arrays+1:
			note = "larger answer"
		case large.ms > 2*max(small.ms, 1): // below 1 ms, the background work of the process dominates
			b.Fail()
			note = "TOO SLOW"
		}
		fmt.Fprintf(table, "%s\t%.1f\t%.1f\t%.1f\t%s\n", route, small.ms, large.ms, large.ms/small.ms, note)
	}
}

// writeHistory writes finished jobs at a constant rate until now. A quarter are array members, and only the first has
// the user, tenant, queue and label "old". Members have 4 KB of environment, and other jobs 0.8 KB.
// It returns the times that the routes name.
func writeHistory(b *testing.B, path string, jobCount int) *strings.Replacer {
	j, now, interval := open(b, Config{Path: path, unsafe: true}), time.Now().UTC().Truncate(time.Hour), 365*24*time.Hour/time.Duration(*listLarge)
	first := now.Add(-time.Duration(jobCount+1) * interval)
	s := entropy.JobSpec{Command: []string{"python3", "train.py"}}
	plain, login := map[string]string{"PATH": strings.Repeat("/opt/apps/bin:", 60)}, map[string]string{"PATH": strings.Repeat("/opt/apps/bin:", 290)}
	var changes []core.Change
	for i := range jobCount {
		k, user := newTracker(entropy.NewID()), name("user%d", i/50%8)
		k.now = first.Add(time.Duration(i) * interval)
		s.Name, s.Tenant, s.Queue, s.Labels, s.Array = name("fit%d", i/250%4), name("lab%d", i/250%2), "", map[string]string{"team": name("t%d", i%3)}, nil
		if s.Env = plain; i == 0 {
			k.job.ID, user, s.Name, s.Tenant, s.Queue, s.Labels["team"] = "thesis", "old", "thesis", "old", "old", "old"
		}
		if index, id := i%1000-750, entropy.JobID(name("array%d", i/1000)); index >= 0 {
			if user, s.Env = "user0", login; index == 0 {
				c, err := (&jobs.Array{ID: id, Version: 1, Spec: s, Count: 250, Last: 249, Principal: personPrefix + user, CreatedAt: k.now}).Change()
				wantCode(b, err, "")
				changes = append(changes, c)
			}
			k.job.ID, s.Array = entropy.MemberID(id, index), &entropy.ArrayMember{Of: id, Index: index}
		}
		cmd := submitCmd(s)
		cmd.Principal, cmd.Number = personPrefix+user, uint64(i+1)
		if changes = append(changes, k.change(b, cmd)); i%10 == 9 {
			changes = append(changes, k.change(b, jobs.Cancel{}))
		} else {
			changes = append(changes, k.assign(b, name("w%d", i%4), uint64(i+1)), k.ack(b))
			k.now = k.now.Add(time.Duration(i*7919%100_000) * time.Millisecond)
			changes = append(changes, k.succeed(b))
		}
		if i%250 == 249 || i == jobCount-1 {
			must(b, j, changes...)
			changes = nil
		}
	}
	wantCode(b, j.Close(), "")
	return strings.NewReplacer("DAY", now.AddDate(0, 0, -1).Format(time.RFC3339), "YEAR", now.AddDate(-1, 0, 0).Format(time.RFC3339),
		"FIRST", first.Add(200*interval).Format(time.RFC3339))
}

type listingCost struct {
	ms            float64
	bytes, arrays int
}

// cpuMillis returns the CPU time of a process.
func cpuMillis(pid int) (ms float64) {
	threads, _ := filepath.Glob(name("/proc/%d/task/*/schedstat", pid))
	for _, file := range threads {
		text, _ := os.ReadFile(file)
		ns, _, _ := strings.Cut(string(text), " ")
		n, _ := strconv.ParseFloat(ns, 64)
		ms += n / 1e6
	}
	return ms
}

// measureListings starts a control plane, and returns the lowest cost of seven calls of each route.
func measureListings(b *testing.B, binary, dir string, times *strings.Replacer, routes []string) map[string]listingCost {
	os.Remove(dir + "/control.url")
	cmd := exec.Command(binary, "control", "--data", dir, "--listen", "127.0.0.1:0", "--no-discovery", "--no-gossip", "--no-bus", "--no-analyzer", "--log-level", "error")
	cmd.Stderr = os.Stderr
	wantCode(b, cmd.Start(), "")
	defer func() { cmd.Process.Kill(); cmd.Wait() }()
	pid := cmd.Process.Pid
	for last := -1000.0; cpuMillis(pid)-last > 60; await.Elapse(3 * time.Second) { // until the migration and the ledger have caught up
		last = cpuMillis(pid)
	}
	fmt.Printf("%s started in %.1f s of CPU time\n", binary, cpuMillis(pid)/1000)
	server, err1 := os.ReadFile(dir + "/control.url")
	token, err2 := os.ReadFile(dir + "/admin.token")
	wantCode(b, cmp.Or(err1, err2), "")
	token, _, _ = bytes.Cut(bytes.TrimSpace(token), []byte("::"))
	costs := map[string]listingCost{}
	for _, route := range routes {
		for range 7 {
			before := cpuMillis(pid)
			body := fetchListing(b, strings.Replace(strings.TrimSpace(string(server)), "https:", "http:", 1)+"/v1/"+times.Replace(route), string(token))
			if ms := cpuMillis(pid) - before; costs[route].ms == 0 || ms < costs[route].ms {
				costs[route] = listingCost{ms, len(body), bytes.Count(body, []byte(`"states":`))}
			}
		}
	}
	return costs
}

// fetchListing returns an answer. It follows the empty pages of the baseline's searches.
func fetchListing(b *testing.B, address, token string) []byte {
	for cursor := ""; ; {
		r, err := http.NewRequestWithContext(b.Context(), http.MethodGet, address+cursor, nil)
		wantCode(b, err, "")
		r.Header.Set("Authorization", "Bearer "+token)
		reply, err := http.DefaultClient.Do(r)
		wantCode(b, err, "")
		body, err := io.ReadAll(reply.Body)
		if reply.Body.Close(); err != nil || reply.StatusCode != http.StatusOK {
			b.Errorf("%s: %s, %v", address, body, err)
		}
		var page entropy.JobPage
		if !strings.Contains(address, searchRoute) || page.UnmarshalJSON(body) != nil || len(page.Jobs) > 0 || page.Next == "" {
			return body
		}
		cursor = "&cursor=" + page.Next
	}
}
