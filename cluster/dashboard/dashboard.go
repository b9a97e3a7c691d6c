// Package dashboard serves the web console, in which users monitor and control the cluster. Its files are embedded
// in the binary, load no external resources, and use the HTTP API like any other client.
//
// The source is TypeScript in web/, and `make console` builds dist/ from it. Both are committed, so that building
// Entropy needs only Go.
package dashboard

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
)

//go:embed dist
var built embed.FS

// policy is a Content-Security-Policy that allows only resources from this server.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:; font-src 'self'; connect-src 'self'; " +
	"form-action 'none'; base-uri 'none'; frame-ancestors 'none'"

// file is an embedded static file, prepared for serving.
type file struct {
	kind, tag string
	plain     []byte
	packed    func() []byte // returns the gzip form, computed once; the result is nil if it would not be smaller
}

// Console serves the pages. It is made by [Handler] and never changes.
type Console struct{ files map[string]*file }

// Handler returns the console.
func Handler() *Console {
	c := &Console{files: map[string]*file{}}
	err := fs.WalkDir(built, "dist", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := built.ReadFile(name)
		c.files[strings.TrimPrefix(name, "dist/")] = prepare(name, b)
		return err
	})
	if err != nil || c.files["index.html"] == nil {
		panic("dashboard: the built files are not whole") // the files are embedded, so this is a build error
	}
	return c
}

func prepare(name string, b []byte) *file {
	sum := sha256.Sum256(b)
	f := &file{kind: mime.TypeByExtension(path.Ext(name)), tag: `"` + hex.EncodeToString(sum[:8]) + `"`, plain: b}
	if strings.HasSuffix(name, ".woff2") {
		f.kind, f.packed = "font/woff2", func() []byte { return nil }
		return f
	}
	f.packed = sync.OnceValue(func() []byte { return compress(b) })
	return f
}

// compress returns b as gzip, or nil if that is not smaller.
func compress(b []byte) []byte {
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err == nil {
		_, err = io.Copy(z, bytes.NewReader(b))
	}
	if err == nil && z.Close() == nil && packed.Len() < len(b) {
		return packed.Bytes()
	}
	return nil
}

// Paths returns the URL patterns of the pages and their assets.
func (c *Console) Paths() []string { return []string{"/{$}", "/ui/{path...}"} }

// ServeHTTP serves a static file, or index.html for the URL of a page.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/ui/")
	f, h := c.files[name], w.Header()
	h.Set("Cache-Control", "no-cache") // the browser revalidates, and usually gets a 304
	if f == nil || name == "index.html" {
		if path.Ext(name) != "" && !strings.Contains(name, "/") {
			http.NotFound(w, r)
			return
		}
		f = c.files["index.html"]
	}
	h.Set("Content-Security-Policy", policy)
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(), geolocation=(), microphone=()")
	h.Set("Vary", "Accept-Encoding")
	h.Set("ETag", f.tag)
	if r.Header.Get("If-None-Match") == f.tag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", f.kind)
	body := f.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") && f.packed() != nil {
		h.Set("Content-Encoding", "gzip")
		body = f.packed()
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // an error means that the browser is gone
}
