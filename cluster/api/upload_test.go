package api_test

import (
	"bytes"
	"io"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/compression"
)

// proves that a compressed upload has exactly its declared size, within the limit for a file.
func TestCompressedUploads(t *testing.T) {
	w, m := memoryWorld(t)
	content := bytes.Repeat([]byte("text"), 25_000)
	stream, _ := io.ReadAll(compression.Encode(bytes.NewReader(content)))
	put := func(body []byte, size string, status int, says string) {
		t.Helper()
		w.want(request{method: "PUT", path: "/v1/blobs/" + tree.Sum(content), token: w.admin, body: string(body),
			header: map[string]string{"Content-Type": "application/octet-stream", "Content-Encoding": "zstd", compression.HeaderSize: size}}, status, says)
		if missing, _ := m.HasBlobs(t.Context(), []string{tree.Sum(content)}); (len(missing) == 0) != (status == 204) {
			t.Errorf("declared size %q: missing are %q", size, missing)
		}
	}
	put(stream, "", 411, "size")
	put(stream, "-1", 411, "size")
	put(stream, "99999999999999", 413, "larger")
	put(stream, "1000", 400, "declared size")
	put(stream, "100001", 400, "cannot decompress")
	put(stream[:len(stream)-1], "100000", 400, "cannot decompress")
	put(content, "100000", 400, "cannot decompress")
	put(stream, "100000", 204, "")
}

// proves that a client compresses once the control plane has announced that it accepts compression.
func TestCompressionIsNegotiated(t *testing.T) {
	w, _ := memoryWorld(t)
	target, _ := url.Parse(w.url)
	var compressed atomic.Bool
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			compressed.Store(r.In.Header.Get("Content-Encoding") != "")
		},
	})
	defer proxy.Close()
	c, err := entropy.NewClient(entropy.ClientConfig{Server: proxy.URL, Token: w.admin})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{false, true} {
		content := strings.Repeat("text", 25_000+i)
		err := c.PutBlob(t.Context(), tree.Sum([]byte(content)), int64(len(content)), strings.NewReader(content))
		if err != nil || compressed.Load() != want {
			t.Errorf("upload %d: compressed is %t, %v", i, compressed.Load(), err)
		}
	}
}
