package entropy_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/internal/workerclient"
)

// fakeClient returns a client of a minimal fake control plane.
func fakeClient(t *testing.T, handle http.HandlerFunc) *entropy.Client {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(service.HeaderAPI, service.APIVersion)
		w.Header().Set("Content-Type", "application/json")
		handle(w, r)
	}))
	t.Cleanup(srv.Close)
	c, err := entropy.NewClient(entropy.ClientConfig{Server: srv.URL})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.CloseIdle)
	return c
}

// workerOf returns a worker's client of the same server.
func workerOf(t *testing.T, c *entropy.Client) *workerclient.Client {
	t.Helper()
	w, err := workerclient.New(workerclient.Config{Server: c.Server()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.CloseIdle)
	return w
}

// batchServer answers every batch endpoint with one result per item. It records the number of requests and the size of
// the largest.
type batchServer struct {
	t                 *testing.T
	requests, largest atomic.Int64
}

func (s *batchServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	b, err := io.ReadAll(r.Body)
	if err != nil {
		s.t.Error(err)
	}
	s.largest.Store(max(s.largest.Load(), int64(len(b))))
	var body struct {
		Jobs   []entropy.Submission
		IDs    []entropy.JobID
		SHA256 []string
		Items  []jobs.Completion
	}
	if err := json.Unmarshal(b, &body); err != nil {
		s.t.Error(err)
	}
	if n := len(body.Jobs) + len(body.IDs) + len(body.SHA256) + len(body.Items); n == 0 || n > entropy.MaxBatch {
		s.t.Errorf("%s with %d items", r.URL.Path, n)
	}
	var submitted service.SubmitResults
	for _, sub := range body.Jobs {
		submitted.Results = append(submitted.Results, entropy.SubmitResult{ID: sub.ID, Created: true})
	}
	var ended service.JobList
	for _, id := range body.IDs {
		ended.Jobs = append(ended.Jobs, &entropy.Job{ID: id, State: entropy.Succeeded})
	}
	var completed service.CompletionReplies
	for _, c := range body.Items {
		completed.Results = append(completed.Results, jobs.CompletionReply{AssignmentID: c.AssignmentID})
	}
	var out any = submitted
	switch r.URL.Path {
	case "/v1/wait":
		out = ended
	case "/v1/blobs/missing":
		out = service.BlobList{SHA256: body.SHA256[:1]}
	case "/v1/worker/complete":
		out = completed
	}
	if err := json.NewEncoder(w).Encode(out); err != nil {
		s.t.Error(err)
	}
}

// proves I-2: batches that exceed MaxBatch or the size limit are split, and their order is preserved.
func TestClientSplitsBatches(t *testing.T) {
	testenv.Integration(t)
	batches := &batchServer{t: t}
	c := fakeClient(t, batches.ServeHTTP)
	requests, largest := &batches.requests, &batches.largest
	const n = 2*entropy.MaxBatch + 1
	subs, ids, sums := make([]entropy.Submission, n), make([]entropy.JobID, n), make([]string, n)
	items := make([]jobs.Completion, 300)
	for i := range n {
		ids[i] = entropy.JobID(fmt.Sprint("j", i))
		sums[i] = fmt.Sprint("s", i)
		subs[i].ID = ids[i]
	}
	results, err := c.Submit(t.Context(), subs)
	if err != nil || len(results) != n || results[n-1].ID != ids[n-1] || requests.Swap(0) != 3 {
		t.Errorf("submit: %d results, %v", len(results), err)
	}
	done, err := c.Wait(t.Context(), ids, time.Minute)
	if err != nil || len(done) != n || done[n-1].ID != ids[n-1] || requests.Swap(0) != 3 {
		t.Errorf("wait: %d jobs, %v", len(done), err)
	}
	missing, err := c.HasBlobs(t.Context(), sums)
	if err != nil || len(missing) != 3 || missing[2] != sums[n-1] {
		t.Errorf("missing: %v %v", missing, err)
	}
	for i := range items {
		items[i] = jobs.Completion{AssignmentID: entropy.AssignmentID(fmt.Sprint("a", i)), Result: json.RawMessage(`"` + strings.Repeat("x", 60<<10) + `"`)}
	}
	replies, err := workerOf(t, c).Complete(t.Context(), jobs.CompleteRequest{Items: items})
	if err != nil || len(replies) != len(items) || replies[299].AssignmentID != "a299" || largest.Load() > service.MaxRequest {
		t.Errorf("complete: %d replies, %v, largest %d", len(replies), err, largest.Load())
	}
	requests.Store(0)
	if results, err := c.Submit(t.Context(), nil); err != nil || len(results) != 0 || requests.Load() != 0 {
		t.Errorf("nothing to submit: %v %v", results, err)
	}
}

// proves J-5: the client gives every submission an ID before sending it.
func TestClientMakesIDs(t *testing.T) {
	c := fakeClient(t, func(w http.ResponseWriter, r *http.Request) {
		var body service.SubmitBatch
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		if body.Jobs[0].ID == "" || body.Jobs[1].ID != "mine" || body.Jobs[2].ID != "" || body.Jobs[2].IdempotencyKey != "k" {
			t.Errorf("%+v", body.Jobs)
		}
		io.WriteString(w, `{"results":[{},{},{}]}`)
	})
	subs := []entropy.Submission{{}, {ID: "mine"}, {IdempotencyKey: "k"}}
	if _, err := c.Submit(t.Context(), subs); err != nil {
		t.Fatal(err)
	}
	if subs[0].ID != "" {
		t.Error("the caller's slice was changed")
	}
}

// proves I-2: a long log is uploaded in chunks, and the upload stops if the server reports a gap.
func TestClientAppendLogPieces(t *testing.T) {
	var stored []byte
	lose := false
	c := fakeClient(t, func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		if r.URL.Query().Get("offset") == fmt.Sprint(len(stored)) && !lose {
			stored = append(stored, b...)
		}
		fmt.Fprintf(w, `{"size":%d}`, len(stored))
	})
	text, w := bytes.Repeat([]byte("0123456789"), 250_000), workerOf(t, c)
	n, err := w.AppendLog(t.Context(), jobs.LogUpload{AssignmentID: "a", Stream: "stdout"}, text)
	if err != nil || n != int64(len(text)) || !bytes.Equal(stored, text) {
		t.Fatalf("%d %v", n, err)
	}
	lose, stored = true, nil
	if n, err := w.AppendLog(t.Context(), jobs.LogUpload{AssignmentID: "a", Stream: "stdout"}, text); err != nil || n != 0 {
		t.Fatalf("%d %v", n, err)
	}
}
