package core

// Problem is the body of an error response: application/problem+json (RFC 9457) with the code and hint of an [Error].
type Problem struct {
	Type    string `json:"type"`
	Title   string `json:"title"`
	Status  int    `json:"status"`
	Detail  string `json:"detail"`
	Code    Code   `json:"code"`
	Hint    string `json:"hint"`
	Outcome string `json:"outcome,omitempty"` // "unknown" if the request may or may not have taken effect
}

// OutcomeUnknown is the value of Problem.Outcome for [CodeUnknown].
const OutcomeUnknown = "unknown"

var problemTitles = map[Code]string{
	CodeInvalid: "Invalid request", CodeUnauthorized: "Credential required", CodeForbidden: "Not allowed",
	CodeNotFound: "Not found", CodeConflict: "Conflict", CodeSuperseded: "Superseded", CodeTooLarge: "Too large",
	CodeOverloaded: "Overloaded", CodeInternal: "Internal error", CodeUnavailable: "Unavailable",
	CodeUnknown: "Outcome unknown", CodeDiskFull: "Disk full", CodeStale: "Stale session", CodeTurnFailed: "Turn failed",
}

var codeStatus = map[Code]int{
	CodeInvalid: 400, CodeUnauthorized: 401, CodeForbidden: 403, CodeNotFound: 404, CodeConflict: 409,
	CodeSuperseded: 409, CodeTooLarge: 413, CodeOverloaded: 429, CodeInternal: 500, CodeUnavailable: 503,
	CodeUnknown: 503, CodeDiskFull: 507, CodeStale: 409, CodeTurnFailed: 424,
}

// HTTPStatus returns the HTTP status of the code, and 500 for an unknown code.
func (c Code) HTTPStatus() int {
	if s, ok := codeStatus[c]; ok {
		return s
	}
	return 500
}

// Problem returns e as the body of an error response.
func (e *Error) Problem() Problem {
	p := Problem{Type: "urn:entropy:error:" + string(e.Code), Title: problemTitles[e.Code], Status: e.Code.HTTPStatus(),
		Detail: e.Message, Code: e.Code, Hint: e.Hint}
	if e.Code == CodeUnknown {
		p.Outcome = OutcomeUnknown
	}
	return p
}

// Err returns the [Error] that p was made from.
func (p Problem) Err() *Error { return &Error{Code: p.Code, Message: p.Detail, Hint: p.Hint} }
