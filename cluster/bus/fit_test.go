package bus

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves I-4: the streams are sized to fit a server with 1 GiB, and keep that size when the control plane restarts. If
// a configured size does not fit, the error suggests a fix.
func TestSmallServer(t *testing.T) {
	t.Parallel()
	s := startServer(t, serverOptions(t, "small")) // the server has 1 GiB of storage
	cfg := Config{URL: s.ClientURL(), User: "control", Password: "secret"}
	for range 2 {
		b := start(t, cfg)
		var sum int64
		for _, s := range b.Status(t.Context()).Streams {
			sum += s.MaxBytes
		}
		if sum > 1<<30 || sum < 1<<29 || b.Health(t.Context()) != nil {
			t.Errorf("the streams may hold %d bytes, %v", sum, b.Health(t.Context()))
		}
		b.Close()
	}
	cfg.MaxStore = 4 << 30
	start(t, cfg) // existing streams keep their size
	cfg.URL = startServer(t, serverOptions(t, "small2")).ClientURL()
	_, err := Start(t.Context(), cfg)
	wantCode(t, err, entropy.CodeDiskFull)
	if !strings.Contains(err.Error(), "need 4 GiB on 1 of") || !strings.Contains(err.Error(), "--nats-max-bytes") {
		t.Errorf("it says %v", err)
	}
}

// proves I-4: on a two-server cluster, the bus waits for a third server and then falls back to one replica. If three
// replicas were configured, it reports that there are too few servers.
func TestClusterOfTwo(t *testing.T) {
	t.Parallel()
	_, urls := startCluster(t, 2)
	cfg := Config{URL: urls, User: "control", Password: "secret", MaxStore: 256 << 20, Replicas: 3}
	_, err := Start(t.Context(), cfg)
	wantCode(t, err, entropy.CodeUnavailable)
	if !strings.Contains(err.Error(), "too few servers for 3 replicas") {
		t.Errorf("it says %v", err)
	}
	cfg.Replicas, cfg.Patient, cfg.formWait = 0, true, time.Millisecond
	b := start(t, cfg)
	eventually(t, "it is well", func() bool { return b.Health(t.Context()) == nil })
	if st := b.Status(t.Context()); len(st.Streams) != len(streamTable(nil)) || st.Streams[0].Replicas != 1 {
		t.Errorf("status is %+v", st)
	}
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 20, 20))
	wantInOrder(t, b, 20)
}

// proves I-4: on three servers of 1 GiB each, all streams are created, and together they fit.
func TestSmallCluster(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	servers, urls := startCluster(t, 3)
	b := start(t, Config{URL: urls, User: "control", Password: "secret", Patient: true})
	eventually(t, "the streams exist", func() bool { return b.Health(t.Context()) == nil })
	if st := b.Status(t.Context()); len(st.Streams) != len(streamTable(nil)) || st.Streams[0].Replicas != 3 || st.MaxBytes > 1<<30 || st.MaxBytes < 1<<27 {
		t.Errorf("status is %+v", st)
	}
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 20, 20))
	wantInOrder(t, b, 20)
	for _, s := range servers {
		eventually(t, "the probe is gone", func() bool { z, err := s.Jsz(nil); return err == nil && z.Streams == len(streamTable(nil)) })
	}
}
