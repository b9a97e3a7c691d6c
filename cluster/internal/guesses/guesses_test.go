package guesses

import (
	"strconv"
	"testing"
	"time"
)

// proves attack 30: addresses beyond the limit share one bucket, until tracked addresses expire.
func TestAddressTableIsBounded(t *testing.T) {
	now := time.Unix(1000, 0)
	limit := New(1, time.Second, func() time.Time { return now })
	for i := range maxAddresses + 10 {
		if got, want := limit.Take(strconv.Itoa(i)), i <= maxAddresses; got != want {
			t.Fatalf("Take for address %d = %v, want %v", i, got, want)
		}
	}
	if got := len(limit.full); got != maxAddresses+1 {
		t.Errorf("%d buckets, want %d", got, maxAddresses+1)
	}
	now = now.Add(time.Second)
	if !limit.Take("a") || !limit.Take("b") {
		t.Error("new addresses share a bucket after the old ones expired")
	}
}
