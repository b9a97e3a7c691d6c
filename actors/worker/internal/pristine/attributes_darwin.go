package pristine

// attributes returns "", so that no directory is reused: macOS hides ACLs from listxattr.
func attributes(int) string { return "" }
