package fabric_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
)

// touch is a client's operation on a job: hold it, release it, or read whether it is held.
type touch struct {
	job entropy.JobID
	do  string
}

// holds is the linearizability checker's model of whether a job is on hold. A call whose response was lost has no end
// time: it may take effect at any later time, or never.
var holds = porcupine.Model{
	Partition: func(history []porcupine.Operation) (parts [][]porcupine.Operation) {
		jobs := map[entropy.JobID][]porcupine.Operation{}
		for _, op := range history {
			id := op.Input.(touch).job
			jobs[id] = append(jobs[id], op)
		}
		for _, part := range jobs {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return false },
	Step: func(state, input, output any) (bool, any) {
		switch input.(touch).do {
		case "hold":
			return true, true
		case "release":
			return true, false
		}
		return output == state, state
	},
}

// proves J-5, P-1: operations on jobs by clients on several hosts are linearizable, despite network partitions and
// kills of the control plane.
func TestHistoryOverPartitions(t *testing.T) {
	t.Parallel()
	h := newHosts(t, "PROFILE=fast")
	h.host("ctl", "br0 10.77.0.1/24")
	clients := []string{"c1", "c2", "c3"}
	for i, name := range clients {
		h.host(name, fmt.Sprintf("br0 10.77.0.%d/24", 21+i))
	}
	h.control()
	var jobs []entropy.JobID
	for range 3 {
		jobs = append(jobs, h.submit(h.client(), entropy.JobSpec{Command: []string{"true"}})) // the job never runs
	}

	var mu sync.Mutex
	var history []porcupine.Operation
	unknown, began := 0, time.Now()
	ctx, stop := context.WithCancel(t.Context())
	var working sync.WaitGroup
	for i, name := range clients {
		c := h.clientOn(name)
		dice := rand.New(rand.NewPCG(uint64(i), 7))
		working.Go(func() {
			pace := time.NewTicker(2 * time.Millisecond)
			defer pace.Stop()
			for cut := false; ctx.Err() == nil; <-pace.C {
				in := touch{jobs[dice.IntN(len(jobs))], []string{"hold", "release", "look", "look"}[dice.IntN(4)]}
				if cut { // only read while disconnected, because each unanswered write doubles the checker's work
					in.do = "look"
				}
				op := porcupine.Operation{ClientId: i, Input: in, Call: time.Since(began).Nanoseconds()}
				held, err := in.with(ctx, c)
				cut = err != nil
				op.Output, op.Return = held, time.Since(began).Nanoseconds()
				mu.Lock()
				if err != nil && in.do != "look" {
					unknown++
					op.Return = math.MaxInt64
				}
				if err == nil || in.do != "look" {
					history = append(history, op)
				}
				mu.Unlock()
			}
		})
	}
	progress := func(more int) {
		t.Helper()
		mu.Lock()
		want := len(history) + more
		mu.Unlock()
		h.await(30*time.Second, "the clients get no answers", func() bool { mu.Lock(); defer mu.Unlock(); return len(history) >= want })
	}
	for _, name := range clients {
		progress(30)
		h.all[name].Cut()
		progress(30) // operations by the clients that are still connected
		h.all[name].Heal()
	}
	h.ctl.Kill()
	h.control()
	progress(60)
	stop()
	working.Wait()

	if got := porcupine.CheckOperations(holds, history); !got {
		t.Errorf("of %d calls, %d without an answer, no order explains what was seen", len(history), unknown)
	}
	t.Logf("%d calls in %s, %d without an answer", len(history), time.Since(began).Round(time.Millisecond), unknown)
	for i := range history { // the checker must reject a falsified history, in which a job changes by itself
		if op := &history[i]; op.Input.(touch).do == "look" {
			wrong := *op
			wrong.Output = !op.Output.(bool)
			if porcupine.CheckOperations(holds, []porcupine.Operation{*op, {ClientId: 9, Input: op.Input, Output: wrong.Output, Call: op.Return + 1, Return: op.Return + 2}}) {
				t.Error("a job that was held by nobody, and then by nobody released, passes")
			}
			break
		}
	}
}

// with performs the operation. For a read, it reports whether the job was held.
func (in touch) with(ctx context.Context, c *entropy.Client) (held bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	switch in.do {
	case "hold":
		_, err = c.Hold(ctx, in.job, entropy.Operation{ID: entropy.NewID()})
	case "release":
		_, err = c.Release(ctx, in.job, entropy.Operation{ID: entropy.NewID()})
	default:
		var j *entropy.Job
		if j, err = c.Job(ctx, in.job); err == nil {
			held = j.Held
		}
	}
	return held, err
}

// clientOn returns a client that connects to the control plane from the given host.
func (h *hosts) clientOn(host string) *entropy.Client {
	h.t.Helper()
	token, err := os.ReadFile(filepath.Join(h.path("control"), fabric.AdminTokenFile))
	if err != nil {
		h.t.Fatal(err)
	}
	c, err := entropy.NewClient(entropy.ClientConfig{Server: "https://10.77.0.1:7600", Token: strings.TrimSpace(string(token)),
		HTTPClient: &http.Client{Transport: &http.Transport{DialContext: h.all[host].Dial, DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}}) // safe, because the test runs both client and server
	if err != nil {
		h.t.Fatal(err)
	}
	return c
}
