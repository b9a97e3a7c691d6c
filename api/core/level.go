package core

// Level is the level of this release: the one number by which control planes, workers, supervisors and clients compare
// what they can do. Each release raises it by one. Release 0.6.0 has level 1.
const Level = 2

// OldestLevel is the lowest level of a worker that still gets jobs: that of the previous release.
const OldestLevel = Level - 1
