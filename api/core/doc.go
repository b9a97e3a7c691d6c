// Package core defines what every other package shares: identifiers, errors, events,
// durations and principals.
//
// An [Error] carries a [Code] and a hint across process boundaries. An [Event] is one
// entry of the journal, and a [Position] is its place there.
//
// Package [github.com/entropy-fabric/entropy] re-exports the names listed in api/aliases.txt.
package core
