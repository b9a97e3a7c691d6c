package worker

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

func TestKnownLoginNeverBecomesAnotherAccount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, outage := t.TempDir(), false
		boot := func() *accounts {
			a := &accounts{who: RunAsLoginAccount, logins: newLogins(dir)}
			a.logins.lookUp = func(name string) (runas.Account, error) {
				if outage || name != "ann" {
					return runas.Account{}, runas.ErrUnknown
				}
				return runas.Account{Name: name, UID: 2000, GID: 2000}, nil
			}
			return a
		}
		a := boot()
		want := func(user string, uid int, refusal string) {
			t.Helper()
			await.Elapse(loginTTL)
			job := &jobs.Assignment{Submitter: "person:" + user}
			if err := a.admit(job, "w"); (err != nil) != (refusal != "") || err != nil && !strings.Contains(err.Error(), refusal) || a.of(job).UID != uid {
				t.Errorf("%s has UID %d and the error %v, want %d and %q", user, a.of(job).UID, err, uid, refusal)
			}
		}
		want("ann", 2000, "")
		outage = true
		want("ann", 2000, "check its directory server")
		want("ben", 0, "")
		a = boot()
		record := filepath.Join(dir, "logins", "ann.seen")
		want("ann", 0, "remove "+record)
		outage = false
		want("ann", 2000, "")
		outage = true
		if err := os.Remove(record); err != nil {
			t.Fatal(err)
		}
		want("ann", 0, "")
	})
}
