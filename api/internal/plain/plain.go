// Package plain holds small helper functions that the api packages share but do not export.
package plain

// System is the source system of the events that the control plane records.
const System = "entropy"

// Report records one problem that a validation found.
type Report func(format string, args ...any)
