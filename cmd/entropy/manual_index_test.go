package main

import (
	"strings"
	"testing"
)

// proves that a reader who searches for a usual term finds its page: the term is in the page's
// title and in the table of contents.
func TestSearchTermsOfTheManual(t *testing.T) {
	_, text := pages(t)
	for _, c := range []struct{ term, page string }{
		{"failover", "operations/failover.md"},
		{"multi-node", "jobs/multi-node.md"},
		{"anomaly detection", "analysis/anomaly-detection.md"},
		{"troubleshooting", "jobs/troubleshooting.md"},
		{"troubleshooting", "operations/troubleshooting.md"},
		{"environment variable", "reference/environment-variables.md"},
	} {
		title, _, _ := strings.Cut(text["docs/"+c.page], "\n")
		if !strings.Contains(strings.ToLower(title), c.term) {
			t.Errorf("the title of %s is %q, without %q", c.page, title, c.term)
		}
		before, _, _ := strings.Cut(text["docs/README.md"], "]("+c.page+")")
		if entry := before[strings.LastIndexByte(before, '[')+1:]; !strings.Contains(strings.ToLower(entry), c.term) {
			t.Errorf("the table of contents calls %s %q, without %q", c.page, entry, c.term)
		}
	}
}

// proves that the table of contents lists every page.
func TestContentsOfTheManual(t *testing.T) {
	names, text := pages(t)
	for _, name := range names {
		page, inManual := strings.CutPrefix(name, "docs/")
		if inManual && page != "README.md" && !strings.Contains(text["docs/README.md"], "]("+page+")") {
			t.Errorf("docs/README.md does not list %s", page)
		}
	}
}
