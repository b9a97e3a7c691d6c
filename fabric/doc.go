// Package fabric wires the parts together: it is the one package beside cmd and
// examples that may import all of them. Programs that embed a control plane or a
// worker use it, and so do the command line and the tests that need the real
// thing.
//
// A [Control] only opens, connects, runs and closes its parts. Most of them are packages below
// internal, such as retention, orders and analysis; each owns its state and its goroutines.
// [OpenControl] lists the order in which they start.
package fabric
