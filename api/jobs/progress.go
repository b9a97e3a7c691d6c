package jobs

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Progress is a running job's self-reported progress. It is sent with the worker's heartbeats and is kept only in
// memory, not in the journal.
type Progress struct {
	Done  int64  `json:"done,omitempty"`
	Total int64  `json:"total,omitempty"` // 0 if unknown
	Note  string `json:"note,omitempty"`  // at most MaxProgressNote bytes
}

// MaxProgressNote bounds Progress.Note, in bytes. It is small because each heartbeat carries the notes of all jobs.
const MaxProgressNote = 120

// ParseProgress parses the last line of text, such as "42/100 epoch 3", "42%" or "epoch 3". It returns nil for blank
// text.
func ParseProgress(text string) *Progress {
	text = strings.TrimSpace(strings.ToValidUTF8(text, "?"))
	if text == "" {
		return nil
	}
	line := strings.TrimSpace(text[strings.LastIndexAny(text, "\r\n")+1:])
	first, note, _ := strings.Cut(line, " ")
	done, total, parts := strings.Cut(first, "/")
	if percent, ok := strings.CutSuffix(first, "%"); ok {
		done, _, _ = strings.Cut(percent, ".")
		total, parts = "100", true
	}
	p := Progress{Note: line}
	if n, err := strconv.ParseInt(done, 10, 64); err == nil && n >= 0 && parts {
		if all, err := strconv.ParseInt(total, 10, 64); err == nil && all > 0 {
			p = Progress{n, all, strings.TrimSpace(note)}
		}
	}
	p = p.Bounded()
	return &p
}

// Bounded returns a copy of p with no negative numbers, and with its note truncated to [MaxProgressNote].
func (p Progress) Bounded() Progress {
	p.Done, p.Total = max(p.Done, 0), max(p.Total, 0)
	if len(p.Note) > MaxProgressNote {
		n := MaxProgressNote
		for n > 0 && !utf8.RuneStart(p.Note[n]) {
			n--
		}
		p.Note = p.Note[:n]
	}
	return p
}

// Percent returns how much of the total is done, rounded down; 0 without a total.
func (p Progress) Percent() int64 {
	if p.Total <= 0 {
		return 0
	}
	return int64(float64(p.Done) / float64(p.Total) * 100)
}

// String formats the progress, as in "42 of 100 (42%), epoch 3".
func (p Progress) String() string {
	var parts []string
	switch {
	case p.Total == 100:
		parts = append(parts, fmt.Sprintf("%d%%", p.Done))
	case p.Total > 0:
		parts = append(parts, fmt.Sprintf("%d of %d (%d%%)", p.Done, p.Total, p.Percent()))
	case p.Done > 0:
		parts = append(parts, strconv.FormatInt(p.Done, 10))
	}
	if p.Note != "" {
		parts = append(parts, p.Note)
	}
	return strings.Join(parts, ", ")
}
