package replica

// The values of [core.FailoverStatus.Reason].
const (
	ReasonPrimary  = "primary"
	ReasonStandby  = "standby"
	ReasonWitness  = "witness"
	ReasonSettings = "settings"
	ReasonWorkers  = "workers"
)

// KeptText returns the operator message for a copy that [Dir.Keep] saved on a host.
func KeptText(host, path string) string {
	return "acknowledged work may be missing: " + host + " had data that the serving control plane lacked, and kept it in " + path +
		"; see \"Recover kept data\" in docs/operations/disk-failures.md, then remove that directory"
}

// UnhealthyText returns the operator message for an unhealthy serving control plane.
func UnhealthyText(problem string) string {
	return "this control plane is unhealthy: " + problem + "; see docs/operations/disk-failures.md"
}

// SettingsText returns the operator message for a standby whose flags differ.
func SettingsText(standby, flags string) string {
	return standby + " differs from this control plane in " + flags + "; see docs/operations/failover.md"
}
