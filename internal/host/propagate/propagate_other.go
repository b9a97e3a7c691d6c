//go:build !linux && !darwin

package propagate

// Record adds nothing on this system, so jobs keep the settings of their workers.
func Record(map[string]string) {}
