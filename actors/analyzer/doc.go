// Package analyzer learns normal behavior from a stream of events and reports deviations from it. It is pure: it
// uses no clock, I/O, goroutines or randomness. Callers pass in the time, and the same events give the same results.
//
// An entity is the subject of an event, such as "supplier:3", whose kind is "supplier". A step is the type of
// activity, and a case is a sequence of related steps, such as one order. A channel is a category of deviation.
// Surprise is measured in bits, as -log2 p.
//
// An Analyzer keeps one series per (entity, step): the step's duration by hour of the week, its start times, and the
// gaps until the next step and until its own recurrence. For each kind it also models the order of steps. An event
// costs a constant number of map accesses and bucket updates, plus O(log n) for n open waits. Config limits memory:
// the least recently active series is evicted first, and evictions are counted.
//
// The building blocks are subpackages: stat (estimators and tests), sketch (histograms), baseline (normal behavior),
// detect (change detection), sequence (order of steps) and series (numeric streams). Packages score and generate
// measure their accuracy. METHODS.md describes the statistics, and ACCURACY.md the measurements.
package analyzer
