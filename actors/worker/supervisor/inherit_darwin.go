package supervisor

// On macOS the supervisor starts jobs itself, so they keep its umask and limits.

func inheritanceFor(Hello) (in *Inheritance, impossible bool) { return nil, false }

func inheritanceOf(int) *Inheritance { return nil }

func ownCeiling() []uint64 { return nil }

func privileged() bool { return false }

func (*Inheritance) adopt() {}
