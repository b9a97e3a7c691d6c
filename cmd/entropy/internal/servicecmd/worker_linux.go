package servicecmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/workerclient"
)

// startWorker restarts the worker, and waits until the control plane at server has run a job on it.
func (m *machine) startWorker(ctx context.Context, s service, server, token string) error {
	if !s.has(identity.MembershipFile) {
		file := s.command.Path("token-file")
		if file == "" {
			return m.overridden(s, "--token-file")
		}
		restore, err := lendToken(file, token, s.Account())
		if err != nil {
			return err
		}
		defer restore()
	}
	began := time.Now()
	if err := m.restart(ctx, s); err != nil {
		return err
	}
	if !s.has(identity.MembershipFile) { // the worker starts after its first attempt, and would only log that its name is taken
		if err := m.repeatJoin(ctx, s, server, token); entropy.ErrorCode(err) == entropy.CodeConflict {
			return m.failed(ctx, s, began, err)
		}
	}
	job, err := m.runTestJob(ctx, s, server)
	if err != nil {
		return m.failed(ctx, s, began, err)
	}
	name, err := fabric.DefaultWorkerName(s.data)
	switch {
	case err != nil:
		return err
	case job.State == entropy.Succeeded:
		return m.app.Printf("Worker %s has joined %s, and ran a test job. Its data is in %s.\n", name, server, s.data)
	case job.State == entropy.Failed:
		return entropy.Errorf(entropy.CodeInternal, "worker %s has joined, but its test job failed: %s", name, job.Summary).
			WithHint("check the machine with: %s", m.sudo("entropy worker doctor"))
	}
	return m.app.Printf("Worker %s has joined %s, but ran no test job: %s\n", name, server, cli.Printable(job.Summary))
}

// repeatJoin repeats the worker's request to join, which is idempotent, to learn why it failed.
func (m *machine) repeatJoin(ctx context.Context, s service, server, token string) error {
	conf, err := s.clientConfig(server, token)
	if err != nil {
		return err
	}
	client, err := s.clientWithKeys(conf)
	if err != nil {
		return err
	}
	defer client.CloseIdle()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	host, _ := os.Hostname() // for messages only
	_, err = client.Join(ctx, auth.JoinRequest{Hostname: host})
	return err
}

// lendToken temporarily writes a token to a file that belongs to owner. Calling restore removes it and puts back any previous file.
func lendToken(file, token, owner string) (restore func(), err error) {
	aside := file + ".old"
	kept := os.Rename(file, aside) == nil
	restore = func() {
		if os.Remove(file); kept {
			os.Rename(aside, file)
		}
	}
	err = identity.WriteSecretFile(file, token)
	if account, missing := runas.Lookup(owner); err == nil && missing == nil {
		err = os.Lchown(file, account.UID, account.GID)
	}
	if err != nil {
		restore()
	}
	return restore, err
}

// runTestJob asks the control plane to run a test job on this machine's worker, and returns the outcome. The control
// plane refuses the request if another machine is registered under the worker's name.
func (m *machine) runTestJob(ctx context.Context, s service, server string) (job entropy.Explanation, err error) {
	host, err := m.workerHost(s)
	if err != nil {
		return job, err
	}
	err = m.await(ctx, s.Name, func(ctx context.Context) error {
		if !s.has(identity.MembershipFile) {
			return errors.New("the worker has not joined")
		}
		client, err := m.workerClient(s, server, "")
		if err != nil {
			return err
		}
		defer client.CloseIdle()
		switch job, err = client.CheckWorker(ctx, host); {
		case err != nil:
			return err
		case job.State != entropy.Succeeded && s.command.Flag("allow") != "":
			job = entropy.Explanation{Summary: "it has an allowlist; submit a job that the list allows"}
		case !job.State.Terminal():
			return fmt.Errorf("the test job has not finished: %s", job.Summary)
		}
		return nil
	})
	return job, err
}

// workerHost returns the same host identity that this machine's running worker sends when it registers.
func (m *machine) workerHost(s service) (host jobs.WorkerHost, err error) {
	host.Hostname, _ = os.Hostname() // for messages only
	var lock syscall.Stat_t
	if syscall.Stat(filepath.Join(s.data, "worker-state", "agent.lock"), &lock) == nil {
		host.Origin = jobs.WorkerOrigin{Device: fmt.Sprint(lock.Dev), Inode: fmt.Sprint(lock.Ino)}
	}
	running, err := m.Unit(s.Name)
	if err != nil {
		return host, err
	}
	// In a container, a service with its own /proc may see the kernel's boot ID instead of the container's.
	id, err := os.ReadFile(filepath.Join("/proc", running.PID(), "root", "proc/sys/kernel/random/boot_id"))
	if host.BootID = strings.TrimSpace(string(id)); err != nil {
		host.BootID, err = boottime.BootID()
	}
	return host, err
}

// workerClient returns a client with the worker's credentials or, before it has joined, with a
// token. It talks only to server, and writes nothing in the worker's directory.
func (m *machine) workerClient(s service, server, token string) (*workerclient.Client, error) {
	conf, err := s.clientConfig(server, token)
	if err != nil {
		return nil, err
	}
	member, err := identity.LoadMembership(s.data)
	if errors.Is(err, fs.ErrNotExist) {
		return workerclient.New(workerclient.Config{ClientConfig: conf})
	} else if err != nil {
		return nil, err
	}
	conf.Token, conf.ClusterID, conf.CAPin = "", member.ClusterID, member.CAPin
	return s.clientWithKeys(conf)
}

// clientConfig returns a configuration with the service's proxy and trusted certificates.
func (s service) clientConfig(server, token string) (entropy.ClientConfig, error) {
	conf := entropy.ClientConfig{Server: server, Token: token}
	finder := connect.Finder{Env: func(key string) string { return s.command.Env[key] }, UseProxy: slices.Contains(s.command.Args, "--use-proxy")}
	var err error
	if conf.Proxy, err = finder.Proxy(); err != nil {
		return conf, err
	}
	if conf.RootCAs, err = connect.ReadRoots(cmp.Or(s.command.Path("ca-file"), finder.Getenv("ENTROPY_CA_FILE"))); err != nil {
		return conf, err
	}
	conf.ProxyCAs = conf.RootCAs
	return conf, nil
}

// clientWithKeys returns a client that uses the keys in the worker's directory.
func (s service) clientWithKeys(base entropy.ClientConfig) (_ *workerclient.Client, err error) {
	conf := workerclient.Config{ClientConfig: base}
	if conf.Key, err = identity.ReadSecretFile(filepath.Join(s.data, identity.WorkerKeyFile)); err != nil {
		return nil, err
	}
	if s.has(identity.SigningKeyFile) {
		if conf.SigningKey, err = identity.LoadOrCreateSigningKey(filepath.Join(s.data, identity.SigningKeyFile)); err != nil {
			return nil, err
		}
	}
	if cert, err := tls.LoadX509KeyPair(filepath.Join(s.data, identity.ClientCertFile), filepath.Join(s.data, identity.ClientKeyFile)); err == nil {
		conf.Certificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}
	return workerclient.New(conf)
}
