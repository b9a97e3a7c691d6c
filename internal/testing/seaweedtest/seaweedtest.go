// Package seaweedtest runs SeaweedFS, a real S3 server, for tests.
package seaweedtest

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// Bucket is the name of the bucket that the methods of [Server] use.
const Bucket = "lab"

// Server is a SeaweedFS server on loopback.
type Server struct {
	t            *testing.T
	program, dir string
	flags        []string
	server       *exec.Cmd
	exited       chan struct{} // closed when server has exited
	address      string
	client       *minio.Client
}

// New prepares a server and points the AWS environment variables at it, so the test cannot be parallel. The argument
// root is the path of the repository.
func New(t *testing.T, root string) *Server {
	t.Helper()
	installed, err := filepath.Abs(filepath.Join(root, "bin/tools/seaweedfs/bin/weed"))
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{t: t, program: testenv.Program(t, "weed", installed), dir: t.TempDir()}
	const users = `{"identities":[{"name":"test","credentials":[{"accessKey":"test-key","secretKey":"test-secret"}],"actions":["Admin","Read","Write","List"]}]}`
	s.must(os.WriteFile(filepath.Join(s.dir, "s3.json"), []byte(users), 0o600))
	s.flags = []string{"server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=64", "-volume.max=40", "-volume.preStopSeconds=0", "-filer", "-filer.localSocket=filer.sock",
		"-s3", "-s3.ip.bind=127.0.0.1", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0"}
	s.pickPorts() // so that the endpoint is on loopback before the first start
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "test-key",
		"AWS_SECRET_ACCESS_KEY": "test-secret", "AWS_SESSION_TOKEN": "", "AWS_REGION": "us-east-1", "AWS_CA_BUNDLE": ""} {
		t.Setenv(name, value)
	}
	t.Cleanup(s.Kill)
	return s
}

// pickPorts returns the flags for ports that are free now, and points the S3 client there.
func (s *Server) pickPorts() (flags []string) {
	s.t.Helper()
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		for _, flag := range []string{"port", "port.grpc"} {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				s.t.Fatal(err)
			}
			defer l.Close() //nolint:errcheck // it only held the port
			_, port, err := net.SplitHostPort(l.Addr().String())
			s.must(err)
			flags = append(flags, "-"+part+"."+flag+"="+port)
			if part == "s3" && flag == "port" {
				s.address = l.Addr().String()
				s.t.Setenv("AWS_ENDPOINT_URL_S3", "http://"+s.address)
			}
		}
	}
	return flags
}

// Start returns once the server answers. If it exits, as when another process has taken one
// of its ports, Start tries other ports.
func (s *Server) Start(flags ...string) {
	s.t.Helper()
	for range 5 {
		server, exited := exec.Command(s.program, slices.Concat(s.flags, s.pickPorts(), flags)...), make(chan struct{})
		server.Dir, server.Env = s.dir, []string{"HOME=" + s.dir}
		if err := server.Start(); err != nil {
			s.t.Fatal(err)
		}
		s.server, s.exited = server, exited
		go func() {
			_ = server.Wait() //nolint:errcheck // it is killed
			close(exited)
		}()
		var err error
		s.client, err = minio.New(s.address, &minio.Options{Creds: credentials.NewStaticV4("test-key", "test-secret", ""), Region: "us-east-1"})
		s.must(err)
		s.Until("the S3 server answers or exits", func(ctx context.Context) (err error) {
			if s.running() {
				_, err = s.client.ListBuckets(ctx)
			}
			return err
		})
		if s.running() {
			return
		}
	}
	s.t.Fatalf("the S3 server keeps exiting: %s", s.server.ProcessState)
}

func (s *Server) running() bool {
	select {
	case <-s.exited:
		return false
	default:
		return true
	}
}

// Until repeats a request until it succeeds.
func (s *Server) Until(what string, try func(context.Context) error) {
	s.t.Helper()
	await.Until(s.t, what, func() bool { return try(await.Context(s.t, 5*time.Second)) == nil })
}

// Signal sends a signal to the server.
func (s *Server) Signal(sig os.Signal) {
	if err := s.server.Process.Signal(sig); err != nil {
		s.t.Error(err)
	}
}

// Kill kills the server and waits for it.
func (s *Server) Kill() {
	if s.server != nil {
		_ = s.server.Process.Kill() //nolint:errcheck // it may have exited
		<-s.exited
	}
}

// MakeBucket creates [Bucket] and waits until it accepts writes.
func (s *Server) MakeBucket() {
	s.t.Helper()
	s.must(s.client.MakeBucket(s.t.Context(), Bucket, minio.MakeBucketOptions{}))
	s.AwaitWritable()
}

// AwaitWritable waits until the server has stored an object named probe.
func (s *Server) AwaitWritable() {
	s.t.Helper()
	s.Until("the S3 server stores", func(ctx context.Context) error { return s.Put(ctx, "probe", []byte("x")) })
}

// Put stores an object.
func (s *Server) Put(ctx context.Context, name string, content []byte) error {
	_, err := s.client.PutObject(ctx, Bucket, name, bytes.NewReader(content), int64(len(content)), minio.PutObjectOptions{})
	return err
}

// Get reads an object.
func (s *Server) Get(ctx context.Context, name string) ([]byte, error) {
	object, err := s.client.GetObject(ctx, Bucket, name, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer object.Close() //nolint:errcheck // it was only read
	return io.ReadAll(object)
}

// List returns the names of the objects that have a prefix.
func (s *Server) List(prefix string) (names []string) {
	s.t.Helper()
	for object := range s.client.ListObjects(s.t.Context(), Bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		s.must(object.Err)
		names = append(names, object.Key)
	}
	return names
}

func (s *Server) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
