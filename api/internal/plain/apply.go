package plain

// Applied returns a copy of an entity with the given events applied. A nil entity is treated as the zero value.
func Applied[T, E any, P interface {
	*T
	Apply(E) error
}](entity P, events ...E) (P, error) {
	next := P(new(T))
	if entity != nil {
		*next = *entity
	}
	for _, e := range events {
		if err := next.Apply(e); err != nil {
			return nil, err
		}
	}
	return next, nil
}
