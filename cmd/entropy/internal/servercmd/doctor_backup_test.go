package servercmd

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

func TestDoctorWarnsWithoutARecentCopy(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		status entropy.Status
		level  string
	}{
		"nothing":   {entropy.Status{}, levelWarn},
		"a standby": {entropy.Status{Failover: new(core.FailoverStatus)}, levelOK},
		"a week":    {entropy.Status{Backup: &service.BackupStatus{VerifiedAt: new(now.AddDate(0, 0, -7))}}, levelOK},
		"400 days":  {entropy.Status{Backup: &service.BackupStatus{VerifiedAt: new(now.AddDate(0, 0, -400))}}, levelWarn},
	} {
		if f := examineBackup(&c.status, now); f.Level != c.level || f.Level == levelWarn && !strings.Contains(f.Advice, "entropy backup --to") {
			t.Errorf("%s: %+v", name, f)
		}
	}
	if f := examineBackup(new(entropy.Status), now); !strings.Contains(f.Advice, "entropy token create --role standby") {
		t.Errorf("no command for a standby: %+v", f)
	}
}
