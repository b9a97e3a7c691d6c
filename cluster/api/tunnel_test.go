package api_test

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/entropytest"
)

// mirror is a fake tunnel service that connects a client to a worker through an in-memory pipe.
type mirror struct {
	service.WorkerService
	worker chan io.ReadWriteCloser
}

func (m mirror) OpenTunnel(_ context.Context, r jobs.TunnelRequest) (io.ReadWriteCloser, error) {
	if r.JobID != "j1" || r.Port != 8888 {
		return nil, entropy.Errorf(entropy.CodeConflict, "job %s does not run", r.JobID)
	}
	client, worker := net.Pipe()
	m.worker <- worker
	return client, nil
}

func (m mirror) TunnelOrders(ctx context.Context, q jobs.TunnelPoll) (jobs.TunnelOrders, error) {
	return jobs.TunnelOrders{Orders: []jobs.TunnelOrder{{ID: "t1", JobID: q.Abandoned[0].JobID}}}, nil
}

func (m mirror) AnswerTunnel(context.Context, string) (io.ReadWriteCloser, error) {
	return <-m.worker, nil
}

// A tunnel joins two connections, one opened by the client and one by the worker. Service errors reach the client, and
// revoking a credential closes its tunnels.
func TestTunnelOverHTTP(t *testing.T) {
	memory := entropytest.NewMemory()
	m := mirror{memory, make(chan io.ReadWriteCloser, 1)}
	w := newWorld(t, memory, m, func(c *api.Config) { c.Tunnels = m })
	client := w.adminClient()
	w.knowWorker("w1")
	worker := w.workerClient("w1")
	orders, err := worker.TunnelOrders(t.Context(), jobs.TunnelPoll{Abandoned: []entropy.Held{{JobID: "j1", AssignmentID: "a1"}}})
	if err != nil || len(orders.Orders) != 1 || orders.Orders[0].JobID != "j1" {
		t.Fatalf("orders %+v, %v", orders, err)
	}
	near, err := client.OpenTunnel(t.Context(), jobs.TunnelRequest{JobID: "j1", Port: 8888})
	if err != nil {
		t.Fatal(err)
	}
	far, err := worker.AnswerTunnel(t.Context(), "t1")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ from, to io.ReadWriter }{{near, far}, {far, near}} {
		go io.WriteString(c.from, "hello")
		got := make([]byte, 5)
		if _, err := io.ReadFull(c.to, got); err != nil || string(got) != "hello" {
			t.Errorf("%q came through, %v", got, err)
		}
	}
	if _, err := client.OpenTunnel(t.Context(), jobs.TunnelRequest{JobID: "j2", Port: 1}); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("a job that does not run: %v", err)
	}
	w.want(request{method: "GET", path: "/v1/jobs/j1/tunnel?port=8888", token: w.admin}, 426, "Upgrade")
	gone := w.adminToken
	gone.Revoked = true
	w.auth.Add(gone)
	if _, err := io.ReadAll(far); err != nil {
		t.Logf("the worker's side ended with %v", err)
	}
	near.Close()
}
