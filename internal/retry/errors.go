package retry

import "github.com/entropy-fabric/entropy/api/core"

// Busy reports whether the server was unavailable or overloaded. The call had no effect.
func Busy(err error) bool {
	code := core.ErrorCode(err)
	return code == core.CodeUnavailable || code == core.CodeOverloaded
}

// Unrecorded reports whether a call had no effect for a temporary reason: [Busy], or a full disk.
func Unrecorded(err error) bool { return Busy(err) || core.ErrorCode(err) == core.CodeDiskFull }

// Unknown reports whether a failed call may nevertheless have taken effect. Such a call may be retried only if it is
// idempotent. If no retry gets an answer, report this error rather than a later one, because the outcome is still unknown.
func Unknown(err error) bool { return core.ErrorCode(err) == core.CodeUnknown }

// Unanswered reports whether the server could not be reached or gave no answer.
func Unanswered(err error) bool { return core.ErrorCode(err) == core.CodeUnavailable || Unknown(err) }

// Transient reports whether repeating an idempotent call later may help.
func Transient(err error) bool { return Unrecorded(err) || Unknown(err) }
