package when

import (
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// placeholderYears are the years that databases and spreadsheets write for a date that is not set.
const placeholderYears = `(0000|0001|1753|1899|1900|9999)`

var placeholderDate = lazyregexp.New(
	`^ *(` + placeholderYears + `[-/]\d\d[-/]\d\d|\d\d?[-./]\d\d?[-./]` + placeholderYears + `\b|(00000000|99991231) *$)`)

// IsPlaceholder reports whether text stands for a missing time: it has no digits, like "N/A", or is a date such as 9999-12-31.
func IsPlaceholder(text string) bool {
	return !strings.ContainsAny(text, "0123456789") || placeholderDate().MatchString(text)
}
