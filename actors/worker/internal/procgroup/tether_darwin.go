package procgroup

// Tether has no effect on macOS, which lacks F_SETSIG.
type Tether struct{}

// KillAtExit does nothing.
func KillAtExit(int) (Tether, error) { return Tether{}, nil }

// Close does nothing.
func (Tether) Close() {}

func (Tether) release() {}
