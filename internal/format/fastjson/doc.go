// Package fastjson encodes and decodes the structs that every job passes through: its events,
// assignments and results. Its output equals that of encoding/json, byte for byte, and it leaves
// rare types and all errors to that package. It is several times faster for structs whose fields
// are mostly empty. It does not support recursive types.
//
// It exists because the client library depends only on the standard library.
package fastjson
