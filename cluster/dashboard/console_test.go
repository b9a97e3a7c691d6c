package dashboard_test

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/cluster/dashboard"
	"github.com/entropy-fabric/entropy/internal/await"
	"github.com/entropy-fabric/entropy/internal/leftovers"
	"github.com/entropy-fabric/entropy/internal/program"
	"github.com/entropy-fabric/entropy/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// tools returns the directory of the pages' source with what builds and tests them, and
// skips the test where that cannot be had.
func tools(t *testing.T) string {
	t.Helper()
	testenv.Program(t, "node")
	testenv.Program(t, "npm")
	lock, err := os.ReadFile("web/package-lock.json")
	if err != nil {
		t.Fatal(err)
	}
	const stamp = "web/node_modules/.whole"
	if done, err := os.ReadFile(stamp); err == nil && string(done) == string(lock) {
		return "web"
	}
	npm := exec.CommandContext(t.Context(), "npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund")
	npm.Dir = "web"
	if out, err := npm.CombinedOutput(); err != nil {
		testenv.Missing(t, "npm could not get what builds the console: %v\n%.1000s", err, out)
	}
	if err := os.WriteFile(stamp, lock, 0o600); err != nil {
		t.Fatal(err)
	}
	return "web"
}

func node(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "node", args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("node %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// proves O-2: the pages in the binary are those of the source, its types are those of the
// API, and a browser loads at most 200 kB beside the fonts
func TestBuiltFiles(t *testing.T) {
	web, fresh := tools(t), t.TempDir()
	node(t, web, "types.mjs")
	node(t, web, "node_modules/typescript/bin/tsc", "--noEmit")
	node(t, web, "build.mjs", fresh)
	files, err := os.ReadDir(fresh)
	if err != nil || len(files) < 5 {
		t.Fatal(files, err)
	}
	for _, f := range files {
		want, err1 := os.ReadFile(filepath.Join(fresh, f.Name()))
		got, err2 := os.ReadFile(filepath.Join("dist", f.Name()))
		if err1 != nil || err2 != nil || string(want) != string(got) {
			t.Errorf("dist/%s is not what the source builds: run make console", f.Name())
		}
	}
	size := 0
	for _, name := range []string{"/", "/ui/console.js", "/ui/console.css", "/ui/icon.svg"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, name, nil)
		r.Header.Set("Accept-Encoding", "gzip")
		dashboard.Handler().ServeHTTP(w, r)
		if csp := w.Header().Get("Content-Security-Policy"); w.Code != http.StatusOK || strings.Contains(csp, "unsafe") || !strings.Contains(csp, "default-src 'none'") {
			t.Errorf("%s: %d %s", name, w.Code, csp)
		}
		size += w.Body.Len()
	}
	if size > 200_000 {
		t.Errorf("a browser loads %d bytes", size)
	}
}

// wire is the browser's connection to the control plane. It can be cut.
type wire struct {
	to string

	mu    sync.Mutex
	cut   bool
	conns map[net.Conn]bool
}

func (w *wire) carry(from net.Conn) {
	to, err := net.Dial("tcp", w.to)
	w.mu.Lock()
	if err != nil || w.cut {
		w.mu.Unlock()
		from.Close()
		if to != nil {
			to.Close()
		}
		return
	}
	w.conns[from], w.conns[to] = true, true
	w.mu.Unlock()
	go func() { io.Copy(to, from); to.Close(); from.Close() }()
	io.Copy(from, to)
	from.Close()
	to.Close()
}

func (w *wire) set(cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut = cut; cut {
		for c := range w.conns {
			c.Close()
		}
		clear(w.conns)
	}
}

// proves O-2, O-1: what people do most in the console, in a real browser
func TestConsole(t *testing.T) {
	web := tools(t)
	browser := testenv.Program(t, "chromium", "chromium-browser", "google-chrome")
	dir := t.TempDir()
	up := exec.Command(program.Entropy(t), "up", "--data", dir, "--listen", "127.0.0.1:0", "--no-discovery", "--no-gossip", "--slots", "4", "--name", "lab-1")
	out, err := up.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	log, err := os.Create(filepath.Join(dir, "up.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	up.Stderr = log
	if err := up.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = up.Process.Signal(syscall.SIGTERM)
		up.Wait()
	}()
	server, link := "", ""
	for lines := bufio.NewScanner(out); link == "" && lines.Scan(); {
		for _, word := range strings.Fields(lines.Text()) {
			switch {
			case strings.Contains(word, "/#login="):
				link = word
			case strings.HasPrefix(word, "http://") && server == "":
				server = strings.TrimRight(word, ":.")
			}
		}
	}
	if link == "" {
		said, _ := os.ReadFile(log.Name())
		t.Fatalf("up names no address of the console: %s", said)
	}
	go io.Copy(io.Discard, out)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	w := &wire{to: strings.TrimPrefix(server, "http://"), conns: map[net.Conn]bool{}}
	go func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			go w.carry(c)
		}
	}()
	pliers := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { w.set(r.URL.Path == "/cut") }))
	defer pliers.Close()

	ctx, cancel := context.WithTimeout(t.Context(), await.Within(5*time.Minute))
	defer cancel()
	script := exec.CommandContext(ctx, "node", "test/console.mjs")
	script.Dir = web
	script.Env = append(os.Environ(), "LINK="+strings.Replace(link, server, "http://"+listener.Addr().String(), 1), "WIRE="+pliers.URL, "CHROMIUM="+browser,
		"ENTROPY="+up.Path, "ENTROPY_SERVER="+server, "ENTROPY_TOKEN_FILE="+filepath.Join(dir, "admin.token"), "PATIENCE="+cmp.Or(os.Getenv("PATIENCE"), strconv.Itoa(int(await.Within(20*time.Second).Milliseconds()))))
	said, err := script.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	script.Stderr = log
	if err := script.Start(); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(said); lines.Scan(); {
		t.Log(lines.Text())
	}
	if err := script.Wait(); err != nil {
		more, _ := os.ReadFile(log.Name())
		t.Errorf("%v\n%s", err, more[max(0, len(more)-4000):])
	}
}
