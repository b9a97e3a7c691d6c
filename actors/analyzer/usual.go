package analyzer

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// history learns the usual range of the durations of a series. A level is normal if the series reached it on a quarter of its
// recent days, or at the same time on most of the last three days or weeks. An incident counts for one day, however
// long it lasts, so it does not hide the next one. The zero value is empty.
type history struct {
	blocks []block // oldest first; the last one is being filled
	usual  extent  // leaves out the last two blocks, so that a climb is compared with the time before it began
}

// block summarizes one day of a series. It is shorter in a young series, and longer in an infrequent one.
type block struct {
	normal, incident bounds
	n                uint32 // number of normal values
	seconds          uint32 // time that the normal values cover, at most a day
	regular          bool   // incident holds a regular peak
}

// bounds holds the extremes of some values, and the Unix times of the first and the last. The zero value is empty.
type bounds struct {
	low, high float64
	from, to  int64
}

// extent is the usual range of n values, the first of which was observed at since.
type extent struct {
	low, high, n float64
	below, above float64 // how much the blocks' extremes vary on each side
	since        time.Time
}

const (
	daySeconds  = 24 * 60 * 60
	weekSeconds = 7 * daySeconds
	// recentBlocks is the length of a history. A restart replays as many days in full.
	recentBlocks = 28
	// blockShare is the share of blocks that must reach a level to make it normal. A weekend is just enough.
	blockShare = 0.25
	// A block has at least leastBlock values. It is full after a day, or once it has an eighth as many as the range.
	leastBlock = 4
	// seasons is the number of earlier days, and of earlier weeks, in which a regular peak is looked for.
	seasons = 3
	// seasonSlack is how many seconds earlier or later a regular peak may come.
	seasonSlack = 60 * 60
	// leastMargin is the widening that makes a value an outlier.
	leastMargin = 1.5
	// nearRange is the widening up to which a value is plainly normal. Healthy values often lie just outside the range.
	nearRange = 1.25
	// fewValues is the minimum number of values in a range before new values are tested against it.
	fewValues = 12
	// manyValues is the number of values needed to estimate how much the extremes vary.
	manyValues = 100
)

func (b bounds) empty() bool { return b == bounds{} }

func (b bounds) covers(at int64) bool { return b.from-seasonSlack <= at && at <= b.to+seasonSlack }

func (b bounds) join(other bounds) bounds {
	if b.empty() || other.empty() {
		return cmp.Or(b, other)
	}
	return bounds{min(b.low, other.low), max(b.high, other.high), min(b.from, other.from), max(b.to, other.to)}
}

func (b *block) all() bounds { return b.normal.join(b.incident) }

// learn adds a value that raised no alarm.
func (h *history) learn(at time.Time, x float64) {
	b, now := h.newest(), at.Unix()
	if b.n >= leastBlock && now-b.normal.from >= daySeconds {
		b = h.startBlock()
	}
	if b.n > 0 {
		b.seconds = uint32(min(daySeconds, int64(b.seconds)+max(0, now-b.all().to)))
	}
	b.normal, b.n = b.normal.join(bounds{x, x, now, now}), b.n+1
	if b.n >= leastBlock && float64(b.n) >= h.usual.n/8 {
		h.startBlock()
	}
}

// setAside adds a value of an incident. It never starts a block, so the whole incident falls in one.
func (h *history) setAside(at time.Time, x float64) {
	b := h.newest()
	b.incident = b.incident.join(bounds{x, x, at.Unix(), at.Unix()})
}

// isRegularPeak reports whether x is far outside the usual range, but not for its time of the day or week.
func (h *history) isRegularPeak(at time.Time, x float64) bool {
	return h.usual.n >= fewValues && h.usual.widening(x) >= leastMargin && h.rangeFor(at, x).widening(x) < leastMargin
}

// learnPeak adds a value of a regular peak. It is kept apart like an incident, so that it hides nothing at other times.
func (h *history) learnPeak(at time.Time, x float64) {
	if h.usual.n == 0 || h.usual.contains(x) {
		h.learn(at, x)
		return
	}
	h.learn(at, max(h.usual.low, min(h.usual.high, x)))
	h.setAside(at, x)
	h.newest().regular = true
}

func (h *history) newest() *block {
	if len(h.blocks) == 0 {
		h.blocks = make([]block, 1)
	}
	return &h.blocks[len(h.blocks)-1]
}

// startBlock updates the usual range and returns a new block.
func (h *history) startBlock() *block {
	if len(h.blocks) > recentBlocks {
		h.blocks = slices.Delete(h.blocks, 0, 1)
	}
	if known := h.blocks[:len(h.blocks)-1]; len(known) > 0 {
		e := extent{since: time.Unix(known[0].all().from, 0)}
		for i := range known {
			e.n += float64(known[i].n)
		}
		e.high, e.above = reached(known, e.n, func(b bounds) float64 { return b.high })
		e.low, e.below = reached(known, e.n, func(b bounds) float64 { return -b.low })
		e.low = -e.low
		if e.n >= manyValues { // the fewer values a day has, the more its extremes vary by chance
			least := (e.high - e.low) * min(1, 24/e.perDay(time.Unix(known[len(known)-1].all().to, 0)))
			e.below, e.above = max(e.below, least), max(e.above, least)
		}
		h.usual = e
	}
	h.blocks = append(h.blocks, block{})
	return h.newest()
}

// peak is the extreme of a block on one side.
type peak struct {
	level, weight float64
	incident      bool
}

// reached returns the level that the peaks of blockShare of the blocks reach, and a measure of how much the peaks vary.
// That has two parts: the distance down to the level of nine blocks in ten, and the distance up to the highest blocks
// without an incident, which is large if the noise has a heavy tail. The blocks have n values in all.
func reached(blocks []block, n float64, extreme func(bounds) float64) (level, scatter float64) {
	peaks, total := make([]peak, 0, recentBlocks), 0.0
	for i, b := range blocks {
		peaks = append(peaks, peak{extreme(b.all()), float64(b.seconds + 1), !b.incident.empty()})
		total += peaks[i].weight
	}
	slices.SortFunc(peaks, func(a, b peak) int { return cmp.Compare(b.level, a.level) })
	level, floor, ignored := levelAt(peaks, blockShare*total), levelAt(peaks, 0.9*total), 0.0
	if n >= manyValues && total >= weekSeconds {
		ignored = total / 20 // these may be incidents that raised no alarm
	}
	tail := max(0, levelAt(slices.DeleteFunc(peaks, func(p peak) bool { return p.incident }), ignored)-level)
	if n < manyValues {
		return level, 2 * tail
	}
	return level, 2*(level-floor) + tail/2
}

// levelAt returns the highest level that peaks of more than the given weight reach, or -Inf. The highest peak is first.
func levelAt(peaks []peak, weight float64) float64 {
	for _, p := range peaks {
		if weight -= p.weight; weight < 0 {
			return p.level
		}
	}
	return math.Inf(-1)
}

// rangeFor returns the range to compare x with: the usual one, extended by the regular peaks of this time if x is outside it.
func (h *history) rangeFor(at time.Time, x float64) extent {
	e := h.usual
	if e.contains(x) {
		return e
	}
	for _, period := range []int64{daySeconds, weekSeconds} {
		lows, highs := make([]float64, 0, seasons), make([]float64, 0, seasons)
		for k := range int64(seasons) {
			if then := at.Unix() - (k+1)*period; then+seasonSlack >= e.since.Unix() {
				b := h.around(then, period)
				lows, highs = append(lows, b.low), append(highs, b.high)
			}
		}
		if n := len(lows); n > 0 {
			slices.Sort(lows)
			slices.Sort(highs)
			e.low, e.high = min(e.low, lows[n/2]), max(e.high, highs[(n-1)/2])
		}
	}
	return e
}

// around returns the usual range, extended by the values of a given time. Bounds that span a whole period do not show
// when their extremes came, so they count only if they hold a regular peak.
func (h *history) around(then, period int64) bounds {
	found := bounds{h.usual.low, h.usual.high, then, then}
	for i := range h.blocks {
		b := &h.blocks[i]
		if b.normal.covers(then) && b.normal.to-b.normal.from < period {
			found = found.join(b.normal)
		}
		if b.incident.covers(then) && (b.regular || b.incident.to-b.incident.from < period) {
			found = found.join(b.incident)
		}
	}
	return found
}

func (e extent) contains(x float64) bool { return e.low <= x && x <= e.high }

// widening returns 1 plus the distance of x from the range. The unit of that distance grows with the range's width and
// with the scatter of the extremes, so a spiky series needs a larger excess.
func (e extent) widening(x float64) float64 {
	if e.contains(x) {
		return 1
	}
	width, scatter := e.high-e.low, e.above
	if x < e.low {
		scatter = e.below
	}
	switch {
	case width <= 1e-9*math.Abs(e.high): // a constant
		width = cmp.Or(math.Abs(e.high)/10, 1)
	case e.n >= manyValues:
		width /= 3
		if e.low == math.Trunc(e.low) && e.high == math.Trunc(e.high) {
			scatter = max(scatter, 2) // small counts can peak at the same number for weeks
		}
	}
	return min(1e30, 1+max(x-e.high, e.low-x)/(width+scatter))
}

// age returns the seconds since the range's first value.
func (e extent) age(at time.Time) int64 { return at.Unix() - e.since.Unix() }

// perDay returns the average number of values per day.
func (e extent) perDay(at time.Time) float64 { return e.n / max(1, float64(e.age(at))/daySeconds) }
