package hostcheck

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse/chdbtest"
)

// backend is an external service behind a gate, a TCP proxy that injects faults.
type backend struct {
	named    string // the service's name in the status output
	gate     *gate
	fill     func(full bool)
	rollBack func() // resets the service to its state before the control plane first used it
	caughtUp func(s *entropy.Status, jobs int) bool
}

// proves E-6, I-4: while NATS, ClickHouse and S3 are absent, frozen, slow, full or rolled back, jobs keep running and
// the status reports each failing service. Afterwards all services catch up.
func TestServiceFaults(t *testing.T) {
	testenv.Release(t, "services")
	t.Parallel()
	bin := buildServices(t)
	faults := []struct {
		name  string
		named bool
		set   func(s *backend, on bool)
	}{
		{"absent", true, func(s *backend, on bool) { s.gate.setAbsent(on) }},
		{"frozen", true, func(s *backend, on bool) { s.gate.setFrozen(on) }},
		{"slow", false, func(s *backend, on bool) { s.gate.slow.Store(on) }},
		{"full", true, func(s *backend, on bool) { s.fill(on) }},
		{"rolled back", false, func(s *backend, on bool) {
			if on {
				s.rollBack()
			}
		}},
	}
	var all sync.WaitGroup // the subtests mostly wait, so -parallel should not limit them
	for _, fault := range faults {
		all.Go(func() {
			t.Run(fault.name, func(t *testing.T) {
				l := openLab(t)
				nats, ledger, s3 := l.nats(bin), l.clickHouse(), l.s3(bin)
				services := []*backend{nats, ledger, s3}
				if fault.named { // break S3 first: it is used at startup, and then only once a minute
					fault.set(s3, true)
				}
				l.control(fmt.Sprintf("--no-bus=false --nats nats://lab:secret@%s --clickhouse http://%s --backup-to s3://lab/backups --backup-every 1m",
					nats.gate.address, ledger.gate.address) + " --backup-key-file backup.key")
				l.worker()
				l.Sh("entropy submit --wait --array 1-3 -- true")
				l.awaitCatchUp(3, nats, ledger)
				if !fault.named {
					l.awaitCatchUp(3, s3)
				}
				before := l.status().Backup.At
				for _, s := range services {
					fault.set(s, true)
				}
				l.Sh("entropy ledger steps && entropy submit --wait --array 1-3 -- true")
				if fault.named {
					l.awaitAlarms(services)
				}
				for _, s := range services {
					fault.set(s, false)
				}
				await.UntilWithin(t, 3*time.Minute, func() string { return "another backup" }, func() bool {
					at := l.status().Backup.At
					return at != nil && (before == nil || at.After(*before))
				})
				l.awaitCatchUp(6, services...)
			})
		})
	}
	all.Wait()
}

// status fetches the cluster's status at most once a second, which is often enough for faults that last a minute.
func (l *lab) status() (s entropy.Status) {
	<-l.tick.C
	must(l.T, json.Unmarshal([]byte(l.Sh("entropy status -o json || true")), &s))
	return s
}

func (l *lab) awaitAlarms(services []*backend) {
	began, alarms := time.Now(), ""
	for _, s := range services {
		await.UntilWithin(l, time.Minute, func() string { return s.named + " among the alarms: " + alarms }, func() bool {
			alarms = strings.Join(l.status().Alarms, "\n")
			return strings.Contains(alarms, s.named)
		})
	}
	l.Logf("after %s:\n%s", time.Since(began).Round(time.Second), alarms)
}

func (l *lab) awaitCatchUp(jobs int, services ...*backend) {
	var status entropy.Status
	for _, s := range services {
		await.UntilWithin(l, 2*time.Minute, func() string { return fmt.Sprintf("%s to catch up: %q %+v", s.named, status.Alarms, status.Relays) }, func() bool {
			status = l.status()
			return !slices.ContainsFunc(status.Alarms, func(a string) bool { return strings.Contains(a, s.named) }) && s.caughtUp(&status, jobs)
		})
	}
}

// buildServices builds nats-server and an S3 server, and returns their directory.
func buildServices(t *testing.T) string {
	dir, err := os.MkdirTemp("", "services")
	must(t, err)
	must(t, os.Chmod(dir, 0o755))
	must(t, program.Build(dir+"/nats-server", false, "github.com/nats-io/nats-server/v2"))
	if out, err := exec.Command("go", "build", "-C", "../../../cluster/executor/builtin/s3/testdata/fake", "-ldflags=-s", "-o", dir+"/s3", ".").CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	return dir
}

// server starts a program that listens on a new address each time, and returns its process ID.
func (l *lab) server(g *gate, name string, command func(address string) string) (pid int) {
	address := testenv.FreeAddress(l.T)
	pid = l.Start(name, command(address)).Pid()
	await.Until(l, name, func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	})
	g.target.Store(&address)
	return pid
}

func (l *lab) nats(bin string) *backend {
	g, store := newGate(l.T), 0
	configure := func(limit string) {
		must(l.T, os.WriteFile(l.Dir+"/nats.conf", fmt.Appendf(nil, `jetstream: {store_dir: "%s/nats%d", max_file_store: 64GB}
			accounts: {LAB: {jetstream: {max_file: %s}, users: [{user: lab, password: secret}]}}`, l.Dir, store, limit), 0o644))
	}
	start := func() int {
		configure("16GB")
		return l.server(g, "nats", func(address string) string {
			return bin + "/nats-server -c nats.conf -a " + strings.Replace(address, ":", " -p ", 1)
		})
	}
	pid := start()
	return &backend{named: "the bus", gate: g,
		fill: func(full bool) {
			configure(map[bool]string{true: "1KB", false: "16GB"}[full])
			reloads := strings.Count(l.Read("nats.log"), "Reloaded server")
			must(l.T, syscall.Kill(pid, syscall.SIGHUP))
			await.Until(l, "NATS to reload", func() bool { return strings.Count(l.Read("nats.log"), "Reloaded server") > reloads })
		},
		rollBack: func() {
			must(l.T, syscall.Kill(pid, syscall.SIGKILL))
			store++
			pid = start()
		},
		caughtUp: func(s *entropy.Status, _ int) bool {
			return slices.ContainsFunc(s.Bus.Streams, func(t service.StreamStatus) bool { return t.Name == "EVENTS" && t.Messages == s.Seq })
		},
	}
}

func (l *lab) clickHouse() *backend {
	server, g := chdbtest.Start(l), newGate(l.T)
	disk := newGate(l.T)
	disk.target.Store(new(server.Addr))
	fill := l.fillable(g, disk, http.StatusInternalServerError, "Code: 243. DB::Exception: Cannot reserve 1.00 MiB, not enough space. (NOT_ENOUGH_SPACE)",
		func(r *http.Request) bool { return strings.HasPrefix(r.URL.Query().Get("query"), "INSERT") })
	return &backend{named: "ClickHouse", gate: g, fill: fill,
		rollBack: func() {
			server.Kill()
			must(l.T, os.RemoveAll(server.Dir))
			must(l.T, server.Restart())
		},
		caughtUp: func(s *entropy.Status, jobs int) bool {
			direct, err := clickhouse.New(clickhouse.Config{URL: server.URL()}, s.ClusterID, nil)
			must(l.T, err)
			defer direct.Close()
			page, err := direct.Events(l.Context(), entropy.LedgerFilter{Types: []string{"job.succeeded"}})
			return err == nil && len(page.Entries) == jobs
		},
	}
}

func (l *lab) s3(bin string) *backend {
	g, disk := newGate(l.T), newGate(l.T)
	start := func() int {
		return l.server(disk, "s3", func(address string) string { return bin + "/s3 " + address + " key lab" })
	}
	pid := start()
	l.Env = append(l.Env, "AWS_ENDPOINT_URL=http://"+g.address, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret")
	l.Sh("entropy backup keygen backup.key")
	return &backend{named: "backup", gate: g,
		fill: l.fillable(g, disk, http.StatusInsufficientStorage, "<Error><Code>XMinioStorageFull</Code><Message>Storage backend has reached its minimum free drive threshold.</Message></Error>",
			func(r *http.Request) bool { return r.Method == http.MethodPut }),
		rollBack: func() {
			must(l.T, syscall.Kill(pid, syscall.SIGKILL))
			pid = start()
			// An empty backup location may be an unmounted disk, so Entropy requires --init before it writes there again.
			advice := regexp.MustCompile(`entropy backup .* --init`)
			await.UntilWithin(l, 2*time.Minute, func() string { return "the advice to start over" }, func() bool {
				command := advice.FindString(strings.Join(l.status().Alarms, "\n"))
				return command != "" && l.Sh("%s", command) != ""
			})
		},
		caughtUp: func(s *entropy.Status, _ int) bool {
			return s.Backup.At != nil && l.Command("entropy backup verify s3://lab/backups --backup-key-file backup.key").Run() == nil
		},
	}
}

// fillable puts an HTTP proxy between two gates. The proxy can simulate a full disk by rejecting writes.
func (l *lab) fillable(front, back *gate, status int, refusal string, writes func(*http.Request) bool) (fill func(bool)) {
	var full atomic.Bool
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: back.address})
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if full.Load() && writes(r) {
			io.Copy(io.Discard, r.Body)
			http.Error(w, refusal, status)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	l.Cleanup(func() { proxy.CloseClientConnections(); proxy.Close() })
	front.target.Store(new(proxy.Listener.Addr().String()))
	return full.Store
}
