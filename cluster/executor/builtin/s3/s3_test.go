package s3_test

import (
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/s3"
	"github.com/entropy-fabric/entropy/cluster/executor/executortest"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

const (
	accessKey = "test-access-key"
	secretKey = "test-secret-key-that-is-long"
	buildFor  = 9 * time.Minute // enough for a cold build cache on a small machine
)

// signed selects the S3 server that checks signatures. That server takes minutes to compile, so it is left to `make soak`.
var signed = flag.Bool("signed", false, "test against versitygw, which checks signatures")

// server builds and starts an S3 server with two buckets. Each server implementation is a separate module in testdata.
func server(t *testing.T) (endpoint string) {
	t.Helper()
	testenv.Integration(t)
	addr := testenv.FreeAddress(t)
	dir, bin := t.TempDir(), filepath.Join(t.TempDir(), "server")
	module, program, args := "fake", ".", []string{addr, accessKey, "inbox", "archive"}
	if *signed {
		module, program, args = "versitygw", "github.com/versity/versitygw/cmd/versitygw", []string{"--port", addr, "posix", dir}
		for _, bucket := range []string{"inbox", "archive"} {
			if err := os.Mkdir(filepath.Join(dir, bucket), 0o700); err != nil {
				t.Fatal(err)
			}
		}
	}
	build := exec.CommandContext(await.Context(t, buildFor), "go", "build", "-o", bin, program)
	build.Dir = filepath.Join("testdata", module)
	if out, err := build.CombinedOutput(); err != nil {
		testenv.Missing(t, "the S3 server cannot be built here: %v\n%.500s", err, out)
	}
	cmd := exec.Command(bin, args...)
	cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY="+accessKey, "ROOT_SECRET_KEY="+secretKey)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended by itself
		_ = cmd.Wait()
	})
	listening(t, addr)
	return "http://" + addr
}

// content reads an object from the server with a client that is independent of the handlers.
func content(t *testing.T, endpoint, bucket, key string) string {
	t.Helper()
	c, err := minio.New(strings.TrimPrefix(endpoint, "http://"), &minio.Options{Creds: credentials.NewStaticV4(accessKey, secretKey, ""), BucketLookup: minio.BucketLookupPath})
	if err != nil {
		t.Fatal(err)
	}
	o, err := c.GetObject(t.Context(), bucket, key, minio.GetObjectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer o.Close()
	b, err := io.ReadAll(o)
	if err != nil {
		t.Error(err)
	}
	return string(b)
}

func listening(t *testing.T, addr string) {
	t.Helper()
	await.Until(t, "the S3 server listens", func() bool {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

func config(t *testing.T, endpoint string) s3.Config {
	t.Setenv("S3_TEST_ID", accessKey)
	t.Setenv("S3_TEST_KEY", secretKey)
	return s3.Config{Endpoint: endpoint, PathStyle: true, AccessKey: "env:S3_TEST_ID", SecretKey: "env:S3_TEST_KEY",
		Buckets: map[string]s3.Bucket{"inbox": {Write: true}, "archive": {Write: true, Prefixes: []string{"2025/"}}, "sealed": {}, "gone": {Write: true}}}
}

func handlers(t *testing.T, conf s3.Config) executortest.Handlers {
	t.Helper()
	h := executortest.Handlers{}
	if err := s3.Register(h, conf); err != nil {
		t.Fatal(err)
	}
	return h
}

// proves A-6: put, copy and presence work against a third-party S3 server, and each takes effect once per action.
func TestAgainstAServer(t *testing.T) {
	testenv.Release(t, "services")
	endpoint := server(t)
	h := handlers(t, config(t, endpoint))
	call := func(command, args string) map[string]any {
		t.Helper()
		res, err := h.Call(t.Context(), command, args)
		if err != nil {
			t.Fatalf("%s: %v", command, err)
		}
		return res
	}
	const at = `"bucket":"inbox","key":"a b/über.txt"`
	if res := call("s3_presence", `{`+at+`}`); res["present"] != false {
		t.Errorf("it is there before: %v", res)
	}
	first := call("s3_put", `{`+at+`,"text":"hello","content_type":"text/plain"}`)
	if again := call("s3_put", `{`+at+`,"text":"hello"}`); again["repeated"] != true || again["etag"] != first["etag"] {
		t.Errorf("a repeat: %v after %v", again, first)
	}
	if got := content(t, endpoint, "inbox", "a b/über.txt"); got != "hello" {
		t.Errorf("the server has %q", got)
	}
	if res := call("s3_presence", `{`+at+`,"min_size":5}`); res["present"] != true || res["size"] != 5.0 {
		t.Errorf("it is not there after: %v", res)
	}
	const copying = `{"from":{` + at + `},"to":{"bucket":"archive","key":"2025/08/x.txt"}}`
	if res := call("s3_copy", copying); res["size"] != 5.0 || res["repeated"] != nil {
		t.Errorf("the copy: %v", res)
	}
	if res := call("s3_copy", copying); res["repeated"] != true {
		t.Errorf("the copy again: %v", res)
	}
	if got := content(t, endpoint, "archive", "2025/08/x.txt"); got != "hello" {
		t.Errorf("the server has %q", got)
	}
	for args, want := range map[string]string{
		`s3_presence {"bucket":"inbox","key":"none","require":true}`:                                "not_found",
		`s3_presence {` + at + `,"require":true,"min_size":6}`:                                      "not_found",
		`s3_put {"bucket":"gone","key":"x","text":"x"}`:                                             "not_found final",
		`s3_copy {"from":{"bucket":"inbox","key":"none"},"to":{"bucket":"archive","key":"2025/x"}}`: "not_found final",
	} {
		fails(t, h, args, want)
	}
	wrong := "S3_TEST_ID"
	if *signed {
		wrong = "S3_TEST_KEY"
	}
	t.Setenv(wrong, "a-wrong-key-that-is-long")
	fails(t, h, `s3_put {"bucket":"inbox","key":"x","text":"x"}`, "forbidden final")
}

// proves A-6: s3_put works with write-only credentials, and s3_presence reports that it cannot tell whether the object exists.
func TestWriteOnly(t *testing.T) {
	var got []string
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = append(got, r.Method+" "+r.URL.Path)
		if r.Method != http.MethodPut {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.Header().Set("ETag", `"abc"`)
	}))
	defer srv.Close()
	h := handlers(t, config(t, srv.URL))
	if res, err := h.Call(t.Context(), "s3_put", `{"bucket":"inbox","key":"x","text":"hello"}`); err != nil || res["etag"] != "abc" {
		t.Errorf("%v, %v after %v", res, err, got)
	}
	_, err := h.Call(t.Context(), "s3_presence", `{"bucket":"inbox","key":"x"}`)
	if kind, final := executortest.KindOf(err); kind != "forbidden" || !final || !strings.Contains(err.Error(), "or it does not exist") {
		t.Errorf("presence: %v (%s)", err, kind)
	}
}

func fails(t *testing.T, h executortest.Handlers, call, want string) {
	t.Helper()
	command, args, _ := strings.Cut(call, " ")
	_, err := h.Call(t.Context(), command, args)
	kind, final := executortest.KindOf(err)
	if final {
		kind += " final"
	}
	if err == nil || kind != want || strings.Contains(err.Error(), secretKey) {
		t.Errorf("%s: %v (%s), want %s", call, err, kind, want)
	}
}

// proves A-6: requests that the settings do not allow are rejected, and A-7: a dry run of a put sends nothing. Neither
// needs a server.
func TestNotAllowed(t *testing.T) {
	conf := config(t, "http://"+testenv.FreeAddress(t))
	h := handlers(t, conf)
	for args, want := range map[string]string{
		`s3_put {"bucket":"other","key":"x"}`:              builtin.KindNotAllowed + " final",
		`s3_put {"bucket":"sealed","key":"x"}`:             builtin.KindNotAllowed + " final",
		`s3_put {"bucket":"archive","key":"2024/x"}`:       builtin.KindNotAllowed + " final",
		`s3_put {"bucket":"archive","key":"2025/../x"}`:    builtin.KindNotAllowed + " final",
		`s3_put {"bucket":"inbox","key":""}`:               "invalid final",
		`s3_put {"bucket":"inbox","key":"x","base64":"?"}`: "invalid final",
		`s3_presence {"bucket":"other","key":"x"}`:         builtin.KindNotAllowed + " final",
		`s3_presence {"bucket":"inbox","key":"x"}`:         builtin.KindUnavailable,
	} {
		fails(t, h, args, want)
	}
	if res, err := h.Call(t.Context(), "s3_put", `{"bucket":"inbox","key":"x","base64":"aGVsbG8="}`, executortest.Dry); err != nil || res["size"] != 5.0 {
		t.Errorf("dry run: %v, %v", res, err)
	}
	err := s3.Register(executortest.Handlers{}, s3.Config{Endpoint: "s3.example.com", AccessKey: secretKey})
	if err == nil || strings.Contains(err.Error(), secretKey) || !strings.Contains(fmt.Sprint(err), "endpoint") {
		t.Errorf("bad settings: %v", err)
	}
}
