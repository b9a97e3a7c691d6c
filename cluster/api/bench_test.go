package api_test

import (
	"context"
	"encoding/json"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/api"
)

// instant is a service that returns immediately, so that benchmarks measure only the transport.
type instant struct {
	recorder
	claim entropy.ClaimReply
}

func (s *instant) Submit(_ context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	out := make([]entropy.SubmitResult, len(subs))
	for i := range out {
		out[i] = entropy.SubmitResult{ID: subs[i].ID, Created: true}
	}
	return out, nil
}

func (s *instant) Claim(context.Context, entropy.ClaimRequest) (entropy.ClaimReply, error) {
	return s.claim, nil
}

func (s *instant) Ack(_ context.Context, r entropy.AckRequest) ([]entropy.ItemResult, error) {
	out := make([]entropy.ItemResult, len(r.Items))
	for i := range out {
		out[i].AssignmentID = r.Items[i].AssignmentID
	}
	return out, nil
}

func (s *instant) Complete(_ context.Context, r entropy.CompleteRequest) ([]entropy.CompletionReply, error) {
	out := make([]entropy.CompletionReply, len(r.Items))
	for i := range out {
		out[i] = entropy.CompletionReply{AssignmentID: r.Items[i].AssignmentID, Verdict: entropy.VerdictAccepted}
	}
	return out, nil
}

func typicalSpec() entropy.JobSpec {
	return entropy.JobSpec{Name: "hash", Command: []string{"sha256sum", "/data/part-0001.bin"}, Labels: map[string]string{"run": "2026-11-20"},
		Artifacts: []string{"*.txt"}, RunTimeout: entropy.Duration(time.Minute)}
}

func completions(n int) entropy.CompleteRequest {
	req := entropy.CompleteRequest{Incarnation: 7}
	code, now := 0, time.Now().UTC()
	for i := range n {
		req.Items = append(req.Items, entropy.Completion{JobID: entropy.JobID(entropy.NewID()), AssignmentID: entropy.AssignmentID(entropy.NewID()), SpoolID: "spool",
			CompletionSeq: uint64(i), Outcome: entropy.OutcomeSucceeded, ExitCode: &code, StartedAt: now, FinishedAt: now,
			Usage: &entropy.Usage{UserCPU: 1e6, SystemCPU: 1e6, MaxRSS: 1 << 20, Wall: 2e6}})
	}
	return req
}

// BenchmarkWire measures the HTTP calls that a job needs: submit, claim, ACK and complete, all in batches. The client
// and the server run in one process and talk over loopback.
func BenchmarkWire(b *testing.B) {
	for _, batch := range []int{1, 50, 250} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			s := &instant{}
			s.fill = func(any) {}
			subs := make([]entropy.Submission, batch)
			req := completions(batch)
			ack := entropy.AckRequest{Incarnation: 7}
			for i := range subs {
				subs[i] = entropy.Submission{ID: req.Items[i].JobID, Spec: typicalSpec()}
				s.claim.Assignments = append(s.claim.Assignments, entropy.Assignment{JobID: req.Items[i].JobID, AssignmentID: req.Items[i].AssignmentID, Attempt: 1,
					TTL: entropy.Duration(15 * time.Second), AckTimeout: entropy.Duration(10 * time.Second), Spec: typicalSpec()})
				ack.Items = append(ack.Items, entropy.Held{JobID: req.Items[i].JobID, AssignmentID: req.Items[i].AssignmentID})
			}
			w := newWorld(b, s, s, nil)
			w.knowWorker("w1")
			admin, worker := w.adminClient(), w.workerClient("w1")
			ctx := context.Background()
			b.ReportAllocs()
			b.ResetTimer()
			jobs := 0
			for b.Loop() {
				if _, err := admin.Submit(ctx, subs); err != nil {
					b.Fatal(err)
				}
				if _, err := worker.Claim(ctx, entropy.ClaimRequest{Incarnation: 7, ClaimSeq: 1, Want: batch}); err != nil {
					b.Fatal(err)
				}
				if _, err := worker.Ack(ctx, ack); err != nil {
					b.Fatal(err)
				}
				if _, err := worker.Complete(ctx, req); err != nil {
					b.Fatal(err)
				}
				jobs += batch
			}
			b.ReportMetric(float64(jobs)/b.Elapsed().Seconds(), "jobs/s")
		})
	}
}

// BenchmarkDecode measures the cost of strict JSON decoding on a batch of 250 completions.
func BenchmarkDecode(b *testing.B) {
	body, err := json.Marshal(completions(250))
	if err != nil {
		b.Fatal(err)
	}
	for name, decode := range map[string]func(v *entropy.CompleteRequest) error{
		"encoding/json": func(v *entropy.CompleteRequest) error { return json.Unmarshal(body, v) },
		"strict":        func(v *entropy.CompleteRequest) error { return api.DecodeJSON(body, v) },
		"scan only":     func(v *entropy.CompleteRequest) error { return api.Scan(body, v) },
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(body)))
			b.ReportAllocs()
			for b.Loop() {
				var v entropy.CompleteRequest
				if err := decode(&v); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkWorkerCalls measures a worker's heartbeats and claims with and without request signatures. It reports calls
// per second and the combined CPU time of client and server.
func BenchmarkWorkerCalls(b *testing.B) {
	s := &instant{}
	s.fill = func(any) {}
	s.claim.Assignments = []entropy.Assignment{{JobID: "j1", AssignmentID: "a1", Attempt: 1, Spec: typicalSpec()}}
	w := newWorld(b, s, s, nil)
	w.knowWorker("w1")
	for _, c := range []struct {
		name   string
		client *entropy.Client
	}{{"key", w.workerClient("w1")}, {"signed", w.signedClient("w1")}} {
		for name, call := range map[string]func(context.Context) error{
			"heartbeat": func(ctx context.Context) error {
				_, err := c.client.Heartbeat(ctx, entropy.Heartbeat{Incarnation: 7, Seq: 1})
				return err
			},
			"claim": func(ctx context.Context) error {
				_, err := c.client.Claim(ctx, entropy.ClaimRequest{Incarnation: 7, ClaimSeq: 1, Want: 1})
				return err
			},
		} {
			b.Run(name+"/"+c.name, func(b *testing.B) {
				began := processorTime(b)
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						if err := call(b.Context()); err != nil {
							b.Error(err)
						}
					}
				})
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
				b.ReportMetric(float64((processorTime(b)-began).Microseconds())/float64(b.N), "cpu-µs/call")
			})
		}
	}
}

// processorTime returns the CPU time that this process has used.
func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
