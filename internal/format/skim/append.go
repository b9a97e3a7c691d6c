package skim

import "encoding/json"

// AppendString appends s as encoding/json writes it. The root package has its own copy, because it
// imports the standard library only.
func AppendString(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			text, _ := json.Marshal(s) // a string encodes
			return append(b, text...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}
