// Package live runs the analyzer in the fabric: it follows the ledger, whose rows are
// all that happened in one order, and writes what it finds back into it.
//
// One goroutine, [Watcher.Run], owns the [analyzer.Analyzer]; who asks something of it
// has it answered there, between two rows. The detector's state is not stored. A start
// rebuilds it from the ledger's history, the newest events of every series, and from the
// recent rows (start.go). Time is taken from the rows alone: each source has a clock that
// its events advance, and that the wall clock advances only at multiples of [Grid]
// (clock.go). A finding that is recorded twice is stored once, and alarms that were open
// before the start are continued (episodes.go).
//
// The engine (engine.go) does all of this without a goroutine, a clock or a ledger;
// the watcher gives it rows and marks and records what it says.
package live
