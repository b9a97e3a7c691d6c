package supervisor

import (
	"encoding/json"
	"os"
)

// On macOS, jobs have only their user's limits. There is no way to limit a single new process or to block sudo.

func becomeTame() {}

func dropInheritable() {}

func (*warden) bind(*bounds) (undo func()) { return func() {} }

func mayRaise() bool { return false }

func tame() bool { return false }

// subject is the test process of [Engine.Try]. It reports that no limits apply.
func subject(int) error { return json.NewEncoder(os.Stdout).Encode(Found{UID: os.Geteuid()}) }
