// Package backup copies the data directory of a control plane while it works, and puts it
// back.
//
// A backup is a list of files, each with the blobs that hold its content. A blob is named
// by the SHA-256 of what is in it and stored once, so that a further backup adds only what
// has changed: 1 MiB pieces of the databases, and the files that are new. Small files share
// blobs. The list is stored last, so that a backup which broke off is none.
//
//	format                 the format, and whose backups these are
//	list/<time>.jsonl.zst  a backup: its head, a line for each file, and the end
//	blob/<2 digits>/<sha256>  content, compressed with zstd
//	lock/<random>          the holder of the lock, while a backup or scrub runs
//
// In an encrypted location, lists and blobs are age files, and the blobs' names are
// encrypted too.
//
// The databases are taken as of one moment each, the ledger before the journal, and what
// the journal refers to after it: it lacks nothing that was acknowledged before the backup
// began.
package backup
