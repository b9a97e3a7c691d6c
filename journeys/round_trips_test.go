package journeys

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// roundTrips lists commands with the number of requests that they make, which is the same for one item and for a
// thousand. The arrays "done" and "held" have N members, and the file "held" names those of the second.
var roundTrips = []struct {
	script   string
	requests int
	lines    bool // it prints a line for each item
}{
	{`entropy submit --hold --array 1-$N -- true`, 1, false},
	{`entropy logs done$N`, 2, true},
	{`entropy logs -f -n 1 done$N`, 2, true},
	{`entropy logs done$N.1`, 2, false},
	{`entropy job done$N`, 1, false},
	{`entropy job done$N.1`, 2, false},
	{`entropy explain done$N.1`, 2, false},
	{`entropy wait done$N`, 3, false},
	{`entropy jobs --array done$N`, 2, false},
	{`entropy jobs --array done$N --table`, 2, false},
	{`entropy ps`, 1, false},
	{`entropy status`, 2, false},
	{`entropy workers`, 1, false},
	{`entropy prioritize --priority 5 - <held`, 2, true},
	{`entropy hold - <held`, 2, true},
	{`entropy cancel - <held`, 2, true},
	{`python3 -B -c "$CLIENT; print(*c.array('done$N').result(), sep='', end='')"`, 3, true},
	{`python3 -B -c "$CLIENT; c.job('done$N.1').result()"`, 2, false},
	{`python3 -B -c "$CLIENT; c.map(['echo', '{}'], range($N), hold=True).cancel()"`, 2, false},
}

// On a far link, each request costs a round trip.
func TestRoundTrips(t *testing.T) {
	testenv.Program(t, "python3")
	t.Parallel()
	bed := testbed.New(t)
	bed.Env = append(bed.Env, "PYTHONPATH="+stage+"/python")
	server, err := url.Parse(bed.Up("").URL())
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var requests []string
	proxy := httputil.NewSingleHostReverseProxy(server)
	counter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		requests = append(requests, r.Method+" "+r.URL.Path)
		mu.Unlock()
		proxy.ServeHTTP(w, r)
	}))
	defer counter.Close()
	bed.Env = append(bed.Env, "ENTROPY_SERVER="+counter.URL, "CLIENT=from entropy_fabric import Client; c = Client()")
	run := func(script string) (out string, made []string) {
		out = bed.Sh("%s", script)
		mu.Lock()
		defer mu.Unlock()
		made, requests = requests, nil
		return out, made
	}
	for _, n := range []int{1, 1000} {
		bed.Env = append(bed.Env, "N="+strconv.Itoa(n))
		run(`entropy submit --wait --name done$N --array 1-$N -- echo member {} &&
			entropy submit --hold --name held$N --array 1-$N -- true && seq -f "held$N.%g" $N >held`)
		for _, c := range roundTrips {
			out, made := run(c.script)
			if len(made) != c.requests || c.lines && strings.Count(out, "\n") != n {
				t.Errorf("N=%d %s: %d lines, and %d requests instead of %d: %.400s", n, c.script, strings.Count(out, "\n"), len(made), c.requests, fmt.Sprint(made))
			}
		}
	}
}

// Jobs that one command releases start in the order of its arguments.
func TestReleaseKeepsTheOrder(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	bed := testbed.New(t)
	bed.Up("--slots 1")
	bed.Sh(`for i in $(seq 12); do entropy submit --hold --cwd $PWD -- sh -c "echo $i >>order"; done | tac >ids &&
		entropy release - <ids && entropy wait - <ids && seq 12 | tac | cmp - order`)
}

// The Python client imports its parts on first use, which may come after the main thread has ended.
func TestPythonSubmitsAtItsExit(t *testing.T) {
	testenv.Program(t, "python3")
	t.Parallel()
	bed := testbed.New(t)
	bed.Env = append(bed.Env, "PYTHONPATH="+stage+"/python")
	bed.Up("")
	out := bed.Sh(`printf x >in; python3 -B -c "import atexit, threading, entropy_fabric as ef; c = ef.Client()
atexit.register(lambda: print(c.map(['echo', '{}'], ['late']).result(), c.submit(['cp', 'in', 'f'], inputs='in', artifacts='f').wait().read('f')))" 2>&1`)
	if out != "['late\\n'] b'x'\n" {
		t.Error(out)
	}
}

// The output of an array that is larger than a page arrives whole and in order.
func TestOutputOfManyPages(t *testing.T) {
	testenv.Program(t, "python3")
	t.Parallel()
	bed := testbed.New(t)
	bed.Env = append(bed.Env, "PYTHONPATH="+stage+"/python")
	bed.Up("")
	bed.Sh(`entropy submit --wait --name big --array 1-7 -- sh -c 'seq -f "{} %%020g" 100000; echo end {} >&2'`)
	bed.Sh(`for i in $(seq 7); do seq -f "$i %%020g" 100000; done >want
		entropy logs big 2>errors | cut -c 4- | cmp - want && seq 7 | sed 's/.*/&| end &/' | cmp - errors &&
		python3 -B -c "from entropy_fabric import Client; print(*Client().array('big').result(), sep='', end='')" | cmp - want`)
}
