package fabric_test

import (
	"context"
	"encoding/json"
	"log"
	"maps"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// victim describes a backup or a prune to run in a child process. The process kills itself partway, so that no cleanup
// runs.
type victim struct {
	Dir     string
	Place   string // the backup's location; "" for a prune
	KeyFile string
	Age     time.Duration // the simulated age of the jobs in a prune
	After   int64         // die after this many progress reports of the backup, or this many checks of the prune's context
	Delay   time.Duration // extra time before a backup is killed, so that it reaches its later stages
}

func playVictim() {
	var v victim
	if err := json.Unmarshal([]byte(os.Getenv("VICTIM")), &v); err != nil {
		log.Fatal(err)
	}
	die := func() {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	}
	if err := v.run(context.Background(), die); err != nil {
		log.Fatal(err)
	}
	die()
}

func (v *victim) run(ctx context.Context, die func()) error {
	if v.Place != "" {
		_, err := fabric.Backup(ctx, fabric.BackupRequest{Dir: v.Dir, Place: v.Place, KeyFile: v.KeyFile, Keep: 2, Progress: func(int64) {
			if v.After--; v.After == 0 && v.Delay == 0 {
				die()
			} else if v.After == 0 {
				time.AfterFunc(v.Delay, die)
			}
		}})

		return err
	}
	c, err := openModel(ctx, v.Dir)
	if err != nil {
		return err
	}
	f := &fuse{Context: ctx, cancel: die}
	f.left.Store(v.After)
	_, err = fabric.PruneAt(f, c, time.Now().Add(v.Age), false)
	return err
}

func (m *model) kill(v victim) {
	m.t.Logf("kill %+v", v)
	order, err := json.Marshal(v)
	m.must(err)
	self, err := os.Executable()
	m.must(err)
	cmd := exec.CommandContext(m.t.Context(), self)
	cmd.Env = append(os.Environ(), roleEnv+"=victim", "VICTIM="+string(order))
	if out, err := cmd.CombinedOutput(); cmd.ProcessState == nil || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		m.t.Fatalf("the process was not killed: %v\n%s", err, out)
	}
}

// killPrune kills the control plane during a prune.
func (m *model) killPrune(age time.Duration) {
	m.stop()
	m.kill(victim{Dir: m.dir, Age: age, After: int64(m.rand.IntN(64 << m.rand.IntN(3)))})
	m.start()
	m.register()
	m.check(m.control, m.jobs)
}

// killBackup kills a backup in progress, which leaves a lock and partial files behind. If the backup got far enough to
// appear in backup.List, it must restore like any other. In either case the next backup must succeed.
func (m *model) killBackup() {
	v := victim{Dir: m.dir, Place: m.place, KeyFile: m.keyFile, After: 1 + m.rand.Int64N(4),
		Delay: oneOf(m, 0, time.Duration(m.rand.IntN(200))*time.Millisecond)}

	earlier := strings.Join(m.stored("list"), " ")
	m.kill(v)
	if v.Delay == 0 && v.After <= 2 && len(m.stored("lock")) == 0 { // a backup reports progress at least twice: for the ledger and the journal
		m.t.Fatal("the killed backup left no lock")
	}
	listed, err := backup.Location{Place: m.place, KeyFile: m.keyFile}.List(m.t.Context())
	m.must(err)
	for _, info := range listed {
		if !strings.Contains(earlier, info.Name) {
			m.backups[info.Name] = &modelBackup{jobs: maps.Clone(m.jobs)}
		}
	}
	m.checkBackups()
	before := len(m.backups)
	if m.startBackups(m.t.Context())(); len(m.backups) == before {
		m.t.Fatal("the backup after the killed one failed")
	}
}
