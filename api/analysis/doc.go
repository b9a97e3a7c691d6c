// Package analysis defines the input and the results of anomaly detection: imported
// events, ledger queries, deviations and suggested actions.
//
// A [Deviation] is a detected anomaly. A [Suggestion] is an action that a rule proposes for one.
//
// Package [github.com/entropy-fabric/entropy] re-exports every name of this package.
package analysis
