package core

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// This file defines the measurements taken from an event, so that the ledger and the analyzer agree on them.

// LatencyGrowth is the ratio between adjacent bucket bounds in duration histograms. A ratio of 1.25 gives a relative
// error of 11%, (LatencyGrowth-1)/(LatencyGrowth+1), and 97 buckets cover a millisecond to 30 days. The mapping is
// that of DDSketch (Masson, Rim & Lee, PVLDB 12(12), 2019).
const LatencyGrowth = 1.25

// LatencyBuckets is the number of buckets: 0 holds everything up to LatencyUnit,
// the last everything from 30 days on.
const LatencyBuckets = 98

// LatencyUnit is the upper bound of bucket 0. Zero and negative durations are in it.
const LatencyUnit = time.Millisecond

var logLatencyGrowth = math.Log(LatencyGrowth)

// LatencyBucket returns the bucket of d: ceil(ln(d / LatencyUnit) / ln LatencyGrowth),
// limited to 0 ... LatencyBuckets-1.
func LatencyBucket(d time.Duration) int { return min(LatencyBuckets-1, DurationBucket(d)) }

// DurationBuckets is the number of buckets that the analyzer uses. They continue the
// latency buckets up to 13 years.
const DurationBuckets = 121

// DurationBucket is like [LatencyBucket], but limited to 0 ... DurationBuckets-1.
func DurationBucket(d time.Duration) int {
	if d <= LatencyUnit {
		return 0
	}
	return min(DurationBuckets-1, int(math.Ceil(math.Log(float64(d)/float64(LatencyUnit))/logLatencyGrowth-1e-9)))
}

// FindingPrefix is the type prefix of the analyzer's own events. They are excluded from analysis to avoid a feedback
// loop.
const FindingPrefix = "entropy."

// Finding reports whether the analyzer produced e.
func (e *Event) Finding() bool { return strings.HasPrefix(e.Type, FindingPrefix) }

// Own reports whether Entropy itself produced e.
func (e *Event) Own() bool { return e.Source.System == plain.System }

// Step returns the step name of e: its "step" tag if set, otherwise its type.
func (e *Event) Step() string {
	if step := e.Tags["step"]; step != "" {
		return step
	}
	return e.Type
}

// Latency returns the duration of e's step from the latency_ms, duration_ms or latency_sec attribute, if present.
// Negative values, which clock skew can cause, count as 0.
func (e *Event) Latency() (d time.Duration, stated bool) {
	if !mayHaveLatency(e.Attrs) {
		return 0, false
	}
	var attrs struct {
		LatencyMS  any `json:"latency_ms"`
		DurationMS any `json:"duration_ms"`
		LatencySec any `json:"latency_sec"`
	}
	if json.Unmarshal(e.Attrs, &attrs) != nil {
		return 0, false
	}
	if ms, ok := Number(attrs.LatencyMS); ok {
		return milliseconds(ms), true
	}
	if ms, ok := Number(attrs.DurationMS); ok {
		return milliseconds(ms), true
	}
	sec, ok := Number(attrs.LatencySec)
	return milliseconds(1000 * sec), ok
}

// Number returns the measurement in a decoded JSON value. Exports often quote or pad their numbers, so a string such
// as " 12.5" counts too.
func Number(v any) (x float64, ok bool) {
	text, quoted := v.(string)
	if !quoted {
		x, ok = v.(float64)
		return x, ok
	}
	x, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err != nil || strings.ContainsAny(text, "nNxX_") { // NaN, Inf and Go's own notations
		return 0, false
	}
	return x, true
}

// mayHaveLatency reports whether attrs might contain a latency field. Most events have none, and this check is much
// cheaper than decoding.
func mayHaveLatency(attrs []byte) bool {
	if bytes.IndexByte(attrs, '\\') >= 0 { // an escape sequence could hide a field name
		return true
	}
	for rest, found := attrs, true; found; {
		if _, rest, found = bytes.Cut(rest, []byte("_")); len(rest) > 3 &&
			(bytes.EqualFold(rest[:2], []byte("ms")) || bytes.EqualFold(rest[:3], []byte("sec")) || rest[0] >= 0x80 || rest[1] >= 0x80) { // JSON folds ſ to s
			return true
		}
	}
	return false
}

func milliseconds(ms float64) time.Duration {
	const most = float64(math.MaxInt64) / float64(time.Millisecond)
	return time.Duration(max(0, min(ms, most/2)) * float64(time.Millisecond))
}
