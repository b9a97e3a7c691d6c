package s3_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
)

// Two S3 responses must not be mistaken for success. A copy that fails midway gets 200 OK, with the error in the body.
// A HEAD request in a missing bucket gets the same 404 as one for a missing key.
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
