package jobs

import "github.com/entropy-fabric/entropy/api/internal/encode"

// The encoders of the structs that are journaled for every job.
var (
	encodeAttrs  = encode.For[JobAttrs]()
	encodeSpec   = encode.For[JobSpec]()
	encodeRecord = encode.For[jobRecord]()
)
