package rule

import _ "embed"

//go:embed standard.yaml
var standard []byte

// Standard returns the text of the rules that apply when there is no rule file. They act automatically on failing
// workers, slow workers and stuck jobs, and only make suggestions for other anomalies.
func Standard() []byte { return standard }
