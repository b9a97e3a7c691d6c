// Package repocheck has the tests of the repository itself: which package may import
// which, the size of files, and documents and generated files that must match the code.
package repocheck
