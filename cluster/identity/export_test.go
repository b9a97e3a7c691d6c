package identity

// RememberAtMost shrinks the authenticator's replay cache. The cache has a current and a previous set of signatures,
// and each then holds at most n.
func RememberAtMost(a *Authenticator, n int) { a.replays.max = n }
