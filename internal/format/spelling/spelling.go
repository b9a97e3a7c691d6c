// Package spelling finds the word that somebody probably meant.
package spelling

// Closest returns the word of a list that a misspelled one is nearest to; "" when none
// is near. Of several, it is the first by the alphabet.
func Closest(word string, list []string) string {
	best, least := "", 3 // letters
	for _, w := range list {
		if d := distance(word, w); d < len(w) && (d < least || d == least && best != "" && w < best) {
			best, least = w, d
		}
	}
	return best
}

// distance is the number of letters to insert, delete or replace (Levenshtein), of words
// of at most 64 bytes.
func distance(a, b string) int {
	a, b = a[:min(len(a), 64)], b[:min(len(b), 64)]
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		before := row[0]
		row[0] = i + 1
		for j := range len(b) {
			next := row[j+1]
			if a[i] != b[j] {
				before = 1 + min(before, row[j], next)
			}
			row[j+1], before = before, next
		}
	}
	return row[len(b)]
}
