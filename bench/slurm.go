package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// slurmPeer benchmarks a single-node Slurm cluster on loopback, with one CPU for each slot.
type slurmPeer struct {
	servers []*server
	env     []string
	dir     string
}

func (p *slurmPeer) start(ctx context.Context, dir string) error {
	p.dir, p.env = dir, append(os.Environ(), "SLURM_CONF="+filepath.Join(dir, "slurm.conf"))
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	key, socket := filepath.Join(dir, "munge.key"), filepath.Join(dir, "munge.sock")
	conf := strings.NewReplacer("DIR", dir, "HOST", host, "SLOTS", fmt.Sprint(slots)).Replace(`ClusterName=bench
SlurmctldHost=HOST(127.0.0.1)
SlurmctldPort=16817
SlurmdPort=16818
AuthType=auth/munge
AuthInfo=socket=DIR/munge.sock
CredType=cred/munge
SlurmUser=root
SlurmdUser=root
StateSaveLocation=DIR/state
SlurmdSpoolDir=DIR/spool
SlurmctldPidFile=DIR/slurmctld.pid
SlurmdPidFile=DIR/slurmd.pid
ProctrackType=proctrack/pgid
TaskPlugin=task/none
MpiDefault=none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SchedulerParameters=sched_min_interval=0,batch_sched_delay=0,bf_interval=1,default_queue_depth=10000,max_rpc_cnt=0
MaxArraySize=100001
MaxJobCount=200000
MinJobAge=2
ReturnToService=2
SlurmdParameters=config_overrides
NodeName=HOST NodeAddr=127.0.0.1 CPUs=SLOTS State=UNKNOWN
PartitionName=all Nodes=HOST Default=YES MaxTime=INFINITE State=UP
`)
	for name, text := range map[string]string{"slurm.conf": conf, "munge.key": strings.Repeat("0123456789abcdef", 8)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	if err := os.Chmod(dir, 0o755); err != nil { //nolint:gosec // munge wants its socket to be reached
		return err
	}
	for _, d := range []string{"state", "spool"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o700); err != nil {
			return err
		}
	}
	there := func(name string) func() error {
		return func() error { _, err := os.Stat(filepath.Join(dir, name)); return err }
	}
	for _, s := range []struct {
		ready func() error
		args  []string
	}{
		{there("munge.sock"), []string{"munged", "-F", "-f", "--key-file=" + key, "--socket=" + socket, "--pid-file=" + filepath.Join(dir, "munge.pid"),
			"--log-file=" + filepath.Join(dir, "munged.log"), "--seed-file=" + filepath.Join(dir, "munge.seed"), "--num-threads=4"}},
		{there("slurmctld.pid"), []string{"env", p.env[len(p.env)-1], "slurmctld", "-D"}},
		{func() error { return p.idle(ctx) }, []string{"env", p.env[len(p.env)-1], "slurmd", "-D", "-N", host}},
	} {
		one, err := serve(ctx, filepath.Join(dir, filepath.Base(s.args[min(2, len(s.args)-1)])+".out"), s.ready, s.args[0], s.args[1:]...)
		if err != nil {
			return err
		}
		p.servers = append(p.servers, one)
	}
	return nil
}

func (p *slurmPeer) idle(ctx context.Context) error {
	out, err := p.call(ctx, "sinfo", "-h", "-o", "%t")
	if err == nil && !strings.HasPrefix(out, "idle") {
		err = fmt.Errorf("the node is %s", out)
	}
	return err
}

func (p *slurmPeer) call(ctx context.Context, name string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, name, args...)
	c.Env, c.Dir = p.env, p.dir
	out, err := c.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

func (p *slurmPeer) environment() []string { return p.env }

func (p *slurmPeer) stop() {
	for i := range p.servers {
		p.servers[len(p.servers)-1-i].stop()
	}
}
