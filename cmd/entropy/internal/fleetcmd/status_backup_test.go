package fleetcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

func TestStatusSaysWhenBackupsAreNotScheduled(t *testing.T) {
	now := time.Now()
	for interval, want := range map[time.Duration]bool{0: true, 24 * time.Hour: false} {
		row := backupRow(&service.BackupStatus{Place: "/nas", At: &now, VerifiedAt: &now, Interval: entropy.Duration(interval)}, now)
		if strings.Contains(row, "no further backup is scheduled") != want {
			t.Errorf("with an interval of %v: %s", interval, row)
		}
	}
}
