package s3_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
)

// S3 reports a copy that fails midway with 200 OK and an error as the body, and gives the same response to a HEAD
// request for a missing key and a missing bucket. Neither is a success.
func TestMisleadingAnswers(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := strings.TrimSuffix(r.URL.Path, "/"); {
		case r.Header.Get("X-Amz-Copy-Source") != "":
			io.WriteString(w, "<Error><Code>InternalError</Code><Message>try again</Message></Error>")
		case path == "/inbox" || path == "/inbox/report":
			w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
			w.Header().Set("Etag", `"1"`)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer server.Close()
	h := handlers(t, config(t, server.URL))
	fails(t, h, `s3_copy {"from":{"bucket":"inbox","key":"report"},"to":{"bucket":"inbox","key":"copy"}}`, builtin.KindUnavailable)
	fails(t, h, `s3_presence {"bucket":"archive","key":"2025/x"}`, builtin.KindNotFound+" final")
	if res, err := h.Call(t.Context(), "s3_presence", `{"bucket":"inbox","key":"x"}`); err != nil || res["present"] != false {
		t.Errorf("a missing key: %v, %v", res, err)
	}
}
