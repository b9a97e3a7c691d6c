package api_test

import (
	"context"
	"encoding/json"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/internal/workerclient"
)

// instant is a service that returns immediately, so that benchmarks measure only the transport.
type instant struct {
	recorder
	claim jobs.ClaimReply
}

func (s *instant) Submit(_ context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	out := make([]entropy.SubmitResult, len(subs))
	for i := range out {
		out[i] = entropy.SubmitResult{ID: subs[i].ID, Created: true}
	}
	return out, nil
}

func (s *instant) Claim(context.Context, jobs.ClaimRequest) (jobs.ClaimReply, error) {
	return s.claim, nil
}

func (s *instant) Ack(_ context.Context, r jobs.AckRequest) ([]jobs.ItemResult, error) {
	out := make([]jobs.ItemResult, len(r.Items))
	for i := range out {
		out[i].AssignmentID = r.Items[i].AssignmentID
	}
	return out, nil
}

func (s *instant) Complete(_ context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	out := make([]jobs.CompletionReply, len(r.Items))
	for i := range out {
		out[i] = jobs.CompletionReply{AssignmentID: r.Items[i].AssignmentID, Verdict: jobs.VerdictAccepted}
	}
	return out, nil
}

func typicalSpec() entropy.JobSpec {
	return entropy.JobSpec{Name: "hash", Command: []string{"sha256sum", "/data/part-0001.bin"}, Labels: map[string]string{"run": "2026-11-20"},
		Artifacts: []string{"*.txt"}, RunTimeout: entropy.Duration(time.Minute)}
}

func completions(n int) jobs.CompleteRequest {
	req := jobs.CompleteRequest{Incarnation: 7}
	code, now := 0, time.Now().UTC()
	for i := range n {
		req.Items = append(req.Items, jobs.Completion{JobID: entropy.JobID(entropy.NewID()), AssignmentID: entropy.AssignmentID(entropy.NewID()), SpoolID: "spool",
			CompletionSeq: uint64(i), Outcome: jobs.OutcomeSucceeded, ExitCode: &code, StartedAt: now, FinishedAt: now,
			Usage: &jobs.Usage{UserCPU: 1e6, SystemCPU: 1e6, MaxRSS: 1 << 20, Wall: 2e6}})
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
			ack := jobs.AckRequest{Incarnation: 7}
			for i := range subs {
				subs[i] = entropy.Submission{ID: req.Items[i].JobID, Spec: typicalSpec()}
				s.claim.Assignments = append(s.claim.Assignments, jobs.Assignment{JobID: req.Items[i].JobID, AssignmentID: req.Items[i].AssignmentID, Attempt: 1,
					TTL: entropy.Duration(15 * time.Second), AckTimeout: entropy.Duration(10 * time.Second), Spec: typicalSpec()})
				ack.Items = append(ack.Items, entropy.Held{JobID: req.Items[i].JobID, AssignmentID: req.Items[i].AssignmentID})
			}
			w := newWorld(b, s, s, nil)
			w.knowWorker("w1")
			admin, worker := w.adminClient(), w.workerClient("w1")
			ctx := context.Background()
			b.ReportAllocs()
			b.ResetTimer()
			jobCount := 0
			for b.Loop() {
				if _, err := admin.Submit(ctx, subs); err != nil {
					b.Fatal(err)
				}
				if _, err := worker.Claim(ctx, jobs.ClaimRequest{Incarnation: 7, ClaimSeq: 1, Want: batch}); err != nil {
					b.Fatal(err)
				}
				if _, err := worker.Ack(ctx, ack); err != nil {
					b.Fatal(err)
				}
				if _, err := worker.Complete(ctx, req); err != nil {
					b.Fatal(err)
				}
				jobCount += batch
			}
			b.ReportMetric(float64(jobCount)/b.Elapsed().Seconds(), "jobs/s")
		})
	}
}

// BenchmarkDecode measures the cost of strict JSON decoding on a batch of 250 completions.
func BenchmarkDecode(b *testing.B) {
	body, err := json.Marshal(completions(250))
	if err != nil {
		b.Fatal(err)
	}
	for name, decode := range map[string]func(v *jobs.CompleteRequest) error{
		"encoding/json": func(v *jobs.CompleteRequest) error { return json.Unmarshal(body, v) },
		"strict":        func(v *jobs.CompleteRequest) error { return api.DecodeJSON(body, v) },
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(body)))
			b.ReportAllocs()
			for b.Loop() {
				var v jobs.CompleteRequest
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
	s.claim.Assignments = []jobs.Assignment{{JobID: "j1", AssignmentID: "a1", Attempt: 1, Spec: typicalSpec()}}
	w := newWorld(b, s, s, nil)
	w.knowWorker("w1")
	for _, c := range []struct {
		name   string
		client *workerclient.Client
	}{{"key", w.workerClient("w1")}, {"signed", w.signedClient("w1")}} {
		for name, call := range map[string]func(context.Context) error{
			"heartbeat": func(ctx context.Context) error {
				_, err := c.client.Heartbeat(ctx, jobs.Heartbeat{Incarnation: 7, Seq: 1})
				return err
			},
			"claim": func(ctx context.Context) error {
				_, err := c.client.Claim(ctx, jobs.ClaimRequest{Incarnation: 7, ClaimSeq: 1, Want: 1})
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
