// Package hostcheck tests the real program on hosts that run out of resources, and behind
// proxies. It has only tests.
package hostcheck
