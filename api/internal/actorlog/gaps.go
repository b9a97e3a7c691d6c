package actorlog

// Gap is a range of message numbers that a mailbox skipped, because messages lost in a restore may have used them.
type Gap struct {
	First uint64 `json:"first"`
	Size  uint64 `json:"size"`
}

// Gaps lists the gaps of a mailbox in order.
type Gaps []Gap

// Count returns how many messages have a number of at most n.
func (gaps Gaps) Count(n uint64) uint64 {
	count := n
	for _, g := range gaps {
		if n >= g.First {
			count -= min(n-g.First+1, g.Size)
		}
	}
	return count
}

// Number returns the message number of the nth message, skipping the numbers in gaps.
func (gaps Gaps) Number(n uint64) uint64 {
	for _, g := range gaps {
		if n >= g.First {
			n += g.Size
		}
	}
	return n
}

// Next returns the first number after n that is in no gap.
func (gaps Gaps) Next(n uint64) uint64 { return gaps.Number(gaps.Count(n) + 1) }
