package jobs

import "github.com/entropy-fabric/entropy/internal/format/fastjson"

// The encoders of the structs that are journaled for every job.
var (
	encodeAttrs  = fastjson.For[JobAttrs]()
	encodeSpec   = fastjson.For[JobSpec]()
	encodeRecord = fastjson.For[jobRecord]()
)
