package backup

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/entropy-fabric/entropy/internal/await"
	"github.com/entropy-fabric/entropy/internal/testenv"
)

// seaweed is a SeaweedFS server on loopback.
type seaweed struct {
	t            *testing.T
	program, dir string
	flags        []string
	server       *exec.Cmd
	exited       chan struct{} // closed when server has exited
}

func newSeaweed(t *testing.T) *seaweed {
	t.Helper()
	installed, _ := filepath.Abs("../../bin/tools/seaweedfs/bin/weed")
	s := &seaweed{t: t, program: testenv.Program(t, "weed", installed), dir: t.TempDir()}
	write(t, s.dir, "s3.json", `{"identities":[{"name":"test","credentials":[{"accessKey":"test-key","secretKey":"test-secret"}],"actions":["Admin","Read","Write","List"]}]}`)
	s.flags = []string{"server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=64", "-volume.max=40", "-volume.preStopSeconds=0", "-filer", "-filer.localSocket=filer.sock",
		"-s3", "-s3.ip.bind=127.0.0.1", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0"}
	s.pickPorts() // so that the endpoint is on loopback before the first start
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "test-key", "AWS_SECRET_ACCESS_KEY": "test-secret", "AWS_SESSION_TOKEN": "", "AWS_REGION": "us-east-1", "AWS_CA_BUNDLE": ""} {
		t.Setenv(name, value)
	}
	t.Cleanup(s.kill)
	return s
}

// pickPorts returns the flags for ports that are free now, and points the S3 client there.
func (s *seaweed) pickPorts() (flags []string) {
	s.t.Helper()
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		for _, flag := range []string{"port", "port.grpc"} {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				s.t.Fatal(err)
			}
			defer l.Close()
			flags = append(flags, fmt.Sprintf("-%s.%s=%d", part, flag, l.Addr().(*net.TCPAddr).Port))
			if part == "s3" && flag == "port" {
				s.t.Setenv("AWS_ENDPOINT_URL_S3", "http://"+l.Addr().String())
			}
		}
	}
	return flags
}

// start returns once the server answers. If it exits, as when another process has taken one
// of its ports, start tries other ports.
func (s *seaweed) start(flags ...string) *bucket {
	s.t.Helper()
	for range 5 {
		server, exited := exec.Command(s.program, slices.Concat(s.flags, s.pickPorts(), flags)...), make(chan struct{})
		server.Dir, server.Env = s.dir, []string{"HOME=" + s.dir}
		if err := server.Start(); err != nil {
			s.t.Fatal(err)
		}
		s.server, s.exited = server, exited
		go func() {
			_ = server.Wait()
			close(exited)
		}()
		t, err := openS3("lab")
		if err != nil {
			s.t.Fatal(err)
		}
		b := t.(*bucket)
		s.until("the S3 server answers or exits", func(ctx context.Context) (err error) {
			if s.running() {
				_, err = b.ListBuckets(ctx)
			}
			return err
		})
		if s.running() {
			return b
		}
	}
	s.t.Fatalf("the S3 server keeps exiting: %s", s.server.ProcessState)
	return nil
}

func (s *seaweed) running() bool {
	select {
	case <-s.exited:
		return false
	default:
		return true
	}
}

func (s *seaweed) until(what string, try func(context.Context) error) {
	s.t.Helper()
	await.Until(s.t, what, func() bool { return try(await.Context(s.t, 5*time.Second)) == nil })
}

func (s *seaweed) signal(sig os.Signal) {
	if err := s.server.Process.Signal(sig); err != nil {
		s.t.Error(err)
	}
}

func (s *seaweed) kill() {
	if s.server != nil {
		_ = s.server.Process.Kill()
		<-s.exited
	}
}

// proves P-4: a backup to a real S3 server that is missing, frozen, killed or full ends in an
// error and costs no older backup; the next one succeeds.
func TestSeaweedFS(t *testing.T) {
	s, dir, l := newSeaweed(t), dataDir(t), Location{Place: "s3://lab/entropy"}
	fails := func(what string, conf Config) {
		t.Helper()
		write(t, dir, "store/log/1/new.stdout", what+rand.Text())
		conf.Dir, conf.Place, conf.Keep = dir, l.Place, 1
		r, err := Take(t.Context(), conf)
		if t.Logf("%s: %v", what, err); err == nil || r.Verified || r.Removed > 0 {
			t.Fatalf("%s: %+v, %v", what, r, err)
		}
	}
	// Only backups that must fail get a short timeout, so a slow machine changes no verdict.
	const short = time.Second
	fails("missing server", Config{Timeout: short})
	b := s.start()
	fails("missing bucket", Config{})
	if err := b.MakeBucket(t.Context(), "lab", minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	writable := func(ctx context.Context) error { return b.put(ctx, "probe", []byte("x")) }
	s.until("the S3 server stores", writable)
	take(t, dir, l.Place, 1)

	s.signal(syscall.SIGSTOP)
	fails("frozen", Config{Timeout: short})
	s.signal(syscall.SIGCONT)
	wantScrub(t, l, dir, 1, 0, 0)

	fails("killed", Config{Progress: during(s.kill)})
	b = s.start("-volume.minFreeSpace=100") // percent: it treats its disk as full
	s.until("the S3 server reads", func(ctx context.Context) error {
		_, err := b.get(ctx, "probe")
		return err
	})
	fails("full", Config{Timeout: 2 * short})
	wantScrub(t, l, "", 1, 0, 0)

	s.kill()
	b = s.start()
	s.until("the S3 server stores", writable)
	if r := take(t, dir, l.Place, 1); r.Removed != 1 {
		t.Errorf("after the faults: %+v", r)
	}
	wantRestored(t, l.Place, "admin.token", "secret")
}
