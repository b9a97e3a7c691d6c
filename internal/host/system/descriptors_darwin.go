package system

// CloseOnExec keeps the descriptors that this process inherited, such as the lock of
// flock(1), from the programs that it starts. They stay open in this process.
func CloseOnExec() { closeEachOnExec() }
