// Package cli holds what the commands of entropy have in common: the [App] they run in,
// the connection to the control plane, flag parsing, output formats, retries, progress
// display and exit codes.
//
// It defines no subcommand. A helper for one subject belongs to that subject's package.
package cli
