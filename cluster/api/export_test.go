package api

import (
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/internal/guesses"
)

// Route is a row of the route table, for tests.
type Route struct {
	Method, Pattern string
	Public          bool
	Metrics         bool
	Admits          func(core.Principal) bool
}

// Routes returns the route table.
func (s *Server) Routes() []Route {
	var out []Route
	for _, rt := range s.table {
		out = append(out, Route{rt.method, rt.pattern, rt.access == public, rt.access&ifOpen != 0, rt.admits})
	}
	return out
}

// DecodeJSON exposes decodeJSON to tests.
func DecodeJSON(b []byte, v any) error { return decodeJSON(b, v) }

// Take creates a token-bucket rate limiter, and returns the function that takes one token for an address.
func Take(burst int, refill time.Duration, now func() time.Time) func(address string) bool {
	return guesses.New(burst, refill, now).Take
}

// OpenAPIDocument is the embedded document.
func OpenAPIDocument() []byte { return openAPI }
