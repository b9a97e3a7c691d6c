// Package auth defines credentials and membership: tokens, worker enrollment, the
// certificate authority, secrets and request signatures.
//
// A [Token] grants a role. An [Enrollment] records a worker that has joined, and a
// [Signature] authenticates its calls. A [Secret] is a value that jobs refer to by name.
//
// Package [github.com/entropy-fabric/entropy] re-exports the names listed in api/aliases.txt.
package auth
