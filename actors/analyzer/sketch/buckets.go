package sketch

import (
	"math"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Growth is the ratio of neighboring bucket bounds. Baselines built with different ratios are incompatible.
const Growth = core.LatencyGrowth

// Buckets is the number of buckets up to 28 days. Use Size for a slice that holds every bucket.
const Buckets = core.LatencyBuckets

// Size is the number of buckets of durations: 0 holds everything up to Unit, the last
// everything above 11 years.
const Size = core.DurationBuckets

// Unit is the upper bound of bucket 0. Zero and negative durations are in it.
const Unit = core.LatencyUnit

// Bucket returns the bucket of d, from 0 to Size-1.
func Bucket(d time.Duration) int { return core.DurationBucket(d) }

// Bounds returns the range (from, to] of bucket b.
func Bounds(b int) (from, to time.Duration) {
	if b <= 0 {
		return 0, Unit
	}
	return bound(b - 1), bound(b)
}

// Middle returns the geometric middle of bucket b, the value of least relative
// error.
func Middle(b int) time.Duration {
	if b <= 0 {
		return Unit
	}
	return time.Duration(float64(Unit) * math.Pow(Growth, float64(b)-0.5))
}

// bounds caches the upper bound of each bucket, because every quantile needs two.
var bounds = func() (all [Size]time.Duration) {
	for b := range all {
		all[b] = power(b)
	}
	return all
}()

func bound(b int) time.Duration {
	if b < Size {
		return bounds[b]
	}
	return power(b)
}

func power(b int) time.Duration {
	return time.Duration(float64(Unit) * math.Pow(Growth, float64(b)))
}
