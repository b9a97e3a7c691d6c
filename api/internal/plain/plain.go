// Package plain holds the small functions that the packages below api share and that
// their users do not need.
package plain

// System is the source system of the events that the control plane records.
const System = "entropy"

// Report records one problem that a validation found.
type Report func(format string, args ...any)
