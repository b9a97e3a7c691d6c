// Package actions defines actions: requests that an executor carries out once.
//
// An [ActionSpec] names a command and its arguments. An [Action] is its state, and
// [ActionTransitions] lists which event may follow which state. A [DeadLetter] holds
// a message that could not be processed.
//
// Package [github.com/entropy-fabric/entropy] re-exports the names listed in api/aliases.txt.
package actions
