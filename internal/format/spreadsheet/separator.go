package spreadsheet

import (
	"cmp"
	"encoding/csv"
	"slices"
	"strings"
)

// Separator returns the character that splits most of a table's first rows into the same number of cells, and that
// number. It tries the given candidates, or else a tab, a semicolon, a comma and a bar. For a single column, it
// returns the first of the given candidates, or a comma.
func Separator(text string, rows int, candidates string) (comma rune, width int) {
	comma, width = rune(cmp.Or(candidates, ",")[0]), 1
	var best []int
	for _, c := range cmp.Or(candidates, "\t;,|") {
		in := csv.NewReader(strings.NewReader(strings.TrimLeft(text, " \n")))
		in.Comma, in.FieldsPerRecord, in.LazyQuotes, in.TrimLeadingSpace = c, -1, true, c > ' '
		counts, inFirst := map[int]int{}, 0
		for row := range rows {
			cells, _ := in.Read() // none at the end
			if row == 0 {
				inFirst = min(len(cells), 2)
			}
			counts[len(cells)]++
			score := []int{counts[len(cells)], inFirst, len(cells)}
			if len(cells) > 1 && slices.Compare(score, best) > 0 && (c != '|' || score[0] > 1 || inFirst > 1) { // one bar may be a shell's pipe
				comma, width, best = c, len(cells), score
			}
		}
	}
	return comma, width
}
