package cli

import "github.com/entropy-fabric/entropy"

// FailoverText says in one line whether a failover would work now.
func FailoverText(f *entropy.FailoverStatus) string {
	switch {
	case !f.Ready:
		return "not ready: " + Printable(f.Problem)
	case !f.Synchronous:
		return "ready for entropy promote; asynchronous standby on " + Printable(f.Standby)
	case f.Witness == "":
		return "ready for entropy promote; synchronous standby at " + Printable(f.Standby) + ", no witness"
	}
	return "ready, automatic; synchronous standby at " + Printable(f.Standby) + ", witness " + Printable(f.Witness)
}
