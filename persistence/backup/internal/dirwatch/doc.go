// Package dirwatch reports which files of a directory tree have changed, using inotify.
//
// A call reports every change that was made before it. Replication depends on that, and
// libraries that deliver events through a goroutine cannot promise it.
package dirwatch
