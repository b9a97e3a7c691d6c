// Package action manages the lifecycle of actions (A-4, A-7, H-6, H-7).
//
// An [Actor] manages one action. It derives events from the pure state machine of [actions.Action], appends them to the
// journal and applies them. Only then does it reply, or issue an order: the message that asks an executor to run one
// attempt of the action. It stays in memory until the action ends, with one timer for the action's TTL and its
// executor's deadlines.
//
// A [Line] tracks all waiting actions and decides which to issue next. Actions on the same entity run one at a
// time, in request order. When a rate limit or an open circuit breaker holds a command back, its actions with
// the highest priority go first. Line does no I/O; [Dispatcher] is the actor that drives it.
//
// The transport for orders is behind the [Orders] interface.
package action
