// Package analysis defines the input and the results of anomaly detection: imported
// events, ledger queries, deviations and suggested actions.
//
// A [Deviation] is a detected anomaly. A [Suggestion] is an action that a rule proposes for one.
//
// A case is one run of a process, such as an order or a job, and its events are its steps. A series is the history
// of one step of one entity. A channel is the kind of test that detected a deviation. Surprise is -log2 of a
// probability, in bits.
//
// Package [github.com/entropy-fabric/entropy] re-exports the names listed in api/aliases.txt.
package analysis
