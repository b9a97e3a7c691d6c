package backup

import (
	"os"
	"strings"
	"testing"
)

// proves P-7: a standby that has lost a database refuses to take over until one of the suggested fixes is applied.
func TestStandbyLosesDatabase(t *testing.T) {
	t.Parallel()
	for name, remedy := range map[string]func(*replica){
		"sent again":       func(r *replica) { r.connect(); r.round() },
		"no longer needed": func(r *replica) { r.must(os.Remove(r.dir + "/ledger.db")); r.connect(); r.round() },
		"loss accepted":    func(r *replica) { r.must(os.Remove(r.copied + "/" + standbyDatabases)) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplica(t)
			_, err := r.db.Exec("VACUUM INTO ?", r.dir+"/ledger.db")
			r.must(err)
			r.round()
			r.must(os.Remove(r.copied + "/ledger.db"))
			if _, err := Settle(r.copied); err == nil || !strings.Contains(err.Error(), "ledger.db") {
				t.Fatalf("got %v, want an error about ledger.db", err)
			}
			remedy(r)
			_, err = Settle(r.copied)
			r.must(err)
			r.has(standbyDatabases, "")
		})
	}
}
