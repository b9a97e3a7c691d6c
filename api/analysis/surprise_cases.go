package analysis

// EntropyCases says how the last cases went of a kind of entities, or of one of them: how
// long they took as a whole, where they waited, and in which ways they went.
type EntropyCases struct {
	Entity   string           `json:"entity"` // "order", or "jobs:build"
	Cases    int              `json:"cases"`  // that this is from: the last 1,024 of the kind, at most
	P50      int64            `json:"p50_ms"` // half of them took no longer, from their first step to their last
	P90      int64            `json:"p90_ms"`
	Waits    []EntropyWait    `json:"waits"`    // where most of their time went first
	Variants []EntropyVariant `json:"variants"` // the most frequent first
}

// EntropyWait is the time between a step and the one after it.
type EntropyWait struct {
	After string  `json:"after"`
	Then  string  `json:"then"`
	Share float64 `json:"share"` // of the time of all cases
	Times int     `json:"times"`
	P50   int64   `json:"p50_ms"`
	P90   int64   `json:"p90_ms"`
}

// EntropyVariant is a way in which cases went: the same steps in the same order.
type EntropyVariant struct {
	Steps   []string `json:"steps"`
	Cases   int      `json:"cases"`
	Share   float64  `json:"share"`
	P50     int64    `json:"p50_ms"` // of whole cases
	P90     int64    `json:"p90_ms"`
	Waits   string   `json:"waits"`      // between which steps half of them wait longest
	Waiting int64    `json:"waiting_ms"` // so long
	Example string   `json:"example"`    // a case
}

// The numbers of variants of one answer.
const (
	DefaultVariants = 20
	MaxVariants     = 1000
)
