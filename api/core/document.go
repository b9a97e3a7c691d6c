package core

// Document is the state of an entity that is kept whole: its record in the
// journal is its JSON, and it is the fold of its events by Apply. It says its own
// version, the number of events applied.
type Document interface {
	// Entity returns the entity id and the version.
	Entity() (id string, version uint64)
	// Apply makes the document the state after e. On an error it is as it was.
	Apply(e Event) error
}
