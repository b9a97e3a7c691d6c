package transport_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/workerclient"
)

// These tests go through entropy.Client, so they also check that both packages use the same header names.

// fakeServer starts a minimal fake control plane.
func fakeServer(t *testing.T, handle http.HandlerFunc) *httptest.Server {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(service.HeaderAPI, service.APIVersion)
		w.Header().Set("Content-Type", "application/json")
		handle(w, r)
	}))
	t.Cleanup(srv.Close)
	return srv
}

func newClient(t *testing.T, conf entropy.ClientConfig) *entropy.Client {
	t.Helper()
	c, err := entropy.NewClient(conf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.CloseIdle)
	return c
}

func newWorker(t *testing.T, conf entropy.ClientConfig, key string) *workerclient.Client {
	t.Helper()
	c, err := workerclient.New(workerclient.Config{ClientConfig: conf, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.CloseIdle)
	return c
}

// wantError fails the test unless err has the given code and its message contains all of texts.
func wantError(t *testing.T, err error, code entropy.Code, texts ...string) {
	t.Helper()
	if entropy.ErrorCode(err) != code {
		t.Errorf("error %v has code %q, want %q", err, entropy.ErrorCode(err), code)
		return
	}
	if entropy.AsError(err).Hint == "" {
		t.Errorf("error %v has no hint", err)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("error %q lacks %q", err, text)
		}
	}
}

// A request states the client's level. A refusal suggests an upgrade only if the control plane's age may explain it.
func TestUpgradeHint(t *testing.T) {
	t.Parallel()
	for _, level := range []int{0, core.Level - 1, core.Level, core.Level + 1} {
		srv := fakeServer(t, func(w http.ResponseWriter, r *http.Request) {
			if got := r.Header.Get(service.HeaderAPILevel); got != strconv.Itoa(core.Level) {
				t.Errorf("%s %s has level %q", r.Method, r.URL, got)
			}
			if level > 0 {
				w.Header().Set(service.HeaderAPILevel, strconv.Itoa(level))
			}
			code := core.Code(path.Base(r.URL.Path))
			status := code.HTTPStatus()
			if code == "no_route" {
				code, status = core.CodeNotFound, http.StatusNotFound
			} else if r.Method == http.MethodOptions {
				status = http.StatusMethodNotAllowed
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(status)
			_, _ = fmt.Fprintf(w, `{"code":%q,"detail":"refused","hint":"its own hint"}`, code)
		})
		c := newClient(t, entropy.ClientConfig{Server: srv.URL, Token: "t"})
		for id, byAge := range map[entropy.JobID]bool{"invalid": true, "no_route": true, "not_found": false, "conflict": false} {
			_, err := c.Job(t.Context(), id)
			hint := entropy.AsError(err).Hint
			if !strings.HasPrefix(hint, "its own hint") || strings.Contains(hint, "upgrade") != (byAge && level < core.Level) {
				t.Errorf("level %d, %s: %v", level, id, err)
			}
		}
	}
}

// proves “Bad input, everywhere”: the server address is validated.
func TestClientServerAddress(t *testing.T) {
	for in, want := range map[string]string{
		"127.0.0.1:7600": "http://127.0.0.1:7600", "localhost:7600": "http://localhost:7600", "[::1]:7600": "http://[::1]:7600",
		"lab1:7600": "https://lab1:7600", "10.0.0.1:7600": "https://10.0.0.1:7600", "http://lab1:7600": "http://lab1:7600", "https://lab1/fabric": "https://lab1/fabric",
		"[fe80::1%eth0]:7600": "https://[fe80::1%25eth0]:7600", "https://[fe80::1%25eth0]:7600": "https://[fe80::1%25eth0]:7600",
		"http://[fe80::1%25]:7600": "http://[fe80::1%2525]:7600", "https://[fd00::1]/a%20b": "https://[fd00::1]/a%20b",
	} {
		if got := newClient(t, entropy.ClientConfig{Server: in}).Server(); got != want {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
	}
	for _, bad := range []string{"", "ftp://lab1", "http://", "http://u:p@lab1", "http://lab1?x=1", "http://lab1#x", "http://[::1", "[fe80::1]:7600", "http://a b/"} {
		_, err := entropy.NewClient(entropy.ClientConfig{Server: bad})
		wantError(t, err, entropy.CodeInvalid)
	}
	_, err := entropy.NewClient(entropy.ClientConfig{Server: "lab1:7600", Token: "a\r\nX-Evil: 1"})
	wantError(t, err, entropy.CodeInvalid, "token")
	_, err = entropy.NewClient(entropy.ClientConfig{Server: "lab1:7600", CAPin: "beef"})
	wantError(t, err, entropy.CodeInvalid, "pin")
	newClient(t, entropy.ClientConfig{Server: "lab1:7600", Token: " token-from-a-file\n"})
}

// proves I-3: a read or write that never reaches the server fails with CodeUnavailable.
func TestClientUnreachable(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	c := newClient(t, entropy.ClientConfig{Server: addr})
	_, err = c.Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "cannot reach the control plane", "connection refused", "entropy up")
	_, err = c.Submit(t.Context(), []entropy.Submission{{Spec: entropy.JobSpec{Command: []string{"true"}}}})
	wantError(t, err, entropy.CodeUnavailable, "connection refused")
	err = c.PutBlob(t.Context(), "x", 1, strings.NewReader("y"))
	wantError(t, err, entropy.CodeUnavailable, "connection refused")
}

// proves J-5, P-1: an answer that is lost leaves the outcome of a write unknown
func TestClientLostAnswer(t *testing.T) {
	srv := fakeServer(t, func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			t.Error(err)
		}
		panic(http.ErrAbortHandler)
	})
	c := newClient(t, entropy.ClientConfig{Server: srv.URL})
	_, err := c.Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable)
	_, err = c.Cancel(t.Context(), "j1", entropy.Operation{ID: "op"})
	wantError(t, err, entropy.CodeUnknown, "may or may not have happened", "same IDs")
	w := newWorker(t, entropy.ClientConfig{Server: srv.URL}, "")
	_, err = w.Claim(t.Context(), jobs.ClaimRequest{})
	wantError(t, err, entropy.CodeUnknown)
	_, err = w.StageArtifact(t.Context(), jobs.ArtifactUpload{AssignmentID: "a", SHA256: "x"}, strings.NewReader("x"))
	wantError(t, err, entropy.CodeUnknown)
}

// proves J-5: a truncated response is treated as a lost response.
func TestClientBrokenAnswer(t *testing.T) {
	body := `{"id":"j1"`
	srv := fakeServer(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "500")
		io.WriteString(w, body)
	})
	c := newClient(t, entropy.ClientConfig{Server: srv.URL})
	_, err := c.Cancel(t.Context(), "j1", entropy.Operation{})
	wantError(t, err, entropy.CodeUnknown)
	_, err = c.Job(t.Context(), "j1")
	wantError(t, err, entropy.CodeUnavailable)

	other := fakeServer(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"id":17}`) })
	c = newClient(t, entropy.ClientConfig{Server: other.URL})
	_, err = c.Job(t.Context(), "j1")
	wantError(t, err, entropy.CodeUnknown, "cannot parse the response", "compatible")
	_, err = c.Submit(t.Context(), make([]entropy.Submission, 2))
	wantError(t, err, entropy.CodeUnknown, "2 items with 0 results")
}

// proves I-3: cancellation and timeout give distinct errors, each of which wraps its cause.
func TestClientContext(t *testing.T) {
	entered := make(chan struct{}, 1)
	srv := fakeServer(t, func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		entered <- struct{}{}
		<-r.Context().Done()
	})
	c := newClient(t, entropy.ClientConfig{Server: srv.URL, RequestTimeout: 50 * time.Millisecond})
	_, err := c.Status(t.Context())
	wantError(t, err, entropy.CodeUnavailable, "did not answer in time")
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v does not wrap its cause", err)
	}
	<-entered
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	w := newWorker(t, entropy.ClientConfig{Server: srv.URL, RequestTimeout: 50 * time.Millisecond}, "")
	go func() {
		_, err := w.Claim(ctx, jobs.ClaimRequest{Wait: entropy.Duration(time.Minute)})
		failed <- err
	}()
	<-entered
	cancel()
	err = <-failed
	wantError(t, err, entropy.CodeUnknown, "canceled")
	if !errors.Is(err, context.Canceled) {
		t.Errorf("%v does not wrap its cause", err)
	}
}

// proves S-2, C-1: each call sends the right credential.
func TestClientCredentials(t *testing.T) {
	var seen []string
	refuse := false
	srv := fakeServer(t, func(w http.ResponseWriter, r *http.Request) {
		seen = append(seen, r.URL.Path+" "+r.Header.Get("Authorization")+" "+r.Header.Get(service.HeaderWorkerKey))
		if refuse && r.Header.Get("Authorization") == "Bearer join" {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(401)
			io.WriteString(w, `{"code":"unauthorized","detail":"no","status":401}`)
			return
		}
		io.WriteString(w, `{}`)
	})
	c := newWorker(t, entropy.ClientConfig{Server: srv.URL, Token: "join"}, "key")
	call := func(want ...string) {
		t.Helper()
		seen = nil
		_, err := c.Register(t.Context(), jobs.Registration{})
		_, err2 := c.Claim(t.Context(), jobs.ClaimRequest{})
		err3 := c.Probe(t.Context())
		if err := errors.Join(err, err2, err3); err != nil {
			t.Error(err)
		}
		if got := strings.Join(seen, "\n"); got != strings.Join(want, "\n") {
			t.Errorf("seen:\n%s", got)
		}
	}
	call("/v1/worker/register Bearer join key", "/v1/worker/claim Bearer key ", "/v1/session Bearer join ")
	refuse = true // the join token has expired: a known worker needs none
	seen = nil
	if _, err := c.Register(t.Context(), jobs.Registration{}); err != nil || len(seen) != 2 || seen[1] != "/v1/worker/register Bearer key " {
		t.Errorf("%v %q", err, seen)
	}
	c = newWorker(t, entropy.ClientConfig{Server: srv.URL}, "key")
	call("/v1/worker/register Bearer key ", "/v1/worker/claim Bearer key ", "/v1/session Bearer key ")
}

// proves “Bad input, everywhere”: a malformed ID cannot redirect a call to another route.
func TestClientBadNames(t *testing.T) {
	srv := fakeServer(t, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("%s %s was sent", r.Method, r.URL) })
	c := newClient(t, entropy.ClientConfig{Server: srv.URL})
	for _, id := range []entropy.JobID{"", ".", ".."} {
		_, err := c.Job(t.Context(), id)
		wantError(t, err, entropy.CodeInvalid)
		_, err = c.Cancel(t.Context(), id, entropy.Operation{})
		wantError(t, err, entropy.CodeInvalid)
	}
	for _, name := range []string{"", "..", "a/../b", "a//b", "./a", "a/"} {
		_, _, err := c.OpenArtifact(t.Context(), "j", name)
		wantError(t, err, entropy.CodeInvalid)
	}
	wantError(t, c.PutBlob(t.Context(), "..", 1, strings.NewReader("x")), entropy.CodeInvalid)
}

// proves W-7: the client stops reading the caller's data before an upload returns, even if the server responds early.
func TestClientUploadGivesReaderBack(t *testing.T) {
	srv := fakeServer(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"size":3}`) })
	c := newWorker(t, entropy.ClientConfig{Server: srv.URL}, "")
	for range 50 {
		b := bytes.Repeat([]byte("x"), 1<<20)
		if n, err := c.AppendLog(t.Context(), jobs.LogUpload{JobID: "j", AssignmentID: "a", Stream: "stdout"}, b); err != nil && entropy.ErrorCode(err) != entropy.CodeUnknown || err == nil && n != 3 {
			t.Fatalf("%d %v", n, err)
		}
		clear(b) // the race detector reports this write if the client is still reading b
	}
}

// proves “memory flat, nothing hangs”: a stalled transfer is aborted.
func TestClientStall(t *testing.T) {
	release := make(chan struct{})
	srv := fakeServer(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "100")
		io.WriteString(w, "some")
		http.NewResponseController(w).Flush()
		<-release
	})
	defer close(release)
	c := newWorker(t, entropy.ClientConfig{Server: srv.URL, StallTimeout: 50 * time.Millisecond}, "")
	r, err := c.OpenBlob(t.Context(), "x", 0)
	if err == nil { // on a busy machine the wait for the header may already stall
		defer r.Close()
		_, err = io.ReadAll(r)
	}
	wantError(t, err, entropy.CodeUnavailable, "no progress")
}
