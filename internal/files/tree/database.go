package tree

import "strings"

// LogSuffixes end the names of a database's logs. Beside another version of the database, a log silently undoes or damages its
// content. So a database and its logs count as one file: they are shipped, saved, contested and fetched together.
var LogSuffixes = []string{"-wal", "-journal", ".wal"}

// IndexSuffix ends the name of SQLite's index of a log, which has no data of its own.
const IndexSuffix = "-shm"

// DatabaseOf returns the path of the database of which a path may be a log or an index, or else the path itself.
func DatabaseOf(name string) string {
	for _, suffix := range LogSuffixes {
		if database, ok := strings.CutSuffix(name, suffix); ok {
			return database
		}
	}
	return strings.TrimSuffix(name, IndexSuffix)
}

// WithLogs returns the path of a database, followed by those of its possible logs.
func WithLogs(database string) []string {
	names := []string{database}
	for _, suffix := range LogSuffixes {
		names = append(names, database+suffix)
	}
	return names
}
