// Package spool records the starts and results of a worker's jobs in an append-only file that survives kill -9 and
// power loss.
//
// # Guarantees
//
//   - [Spool.Exits] returns only durable exits, so a crash cannot lose a result that was reported.
//   - An exit is removed only by [Spool.Decide], after the control plane's verdict.
//   - Completion numbers increase for the life of the spool. A new spool has a new random ID, so a worker that lost
//     its disk never repeats a pair of ID and number.
//   - The next process finds every appended start, even if this one is killed before the next fsync. A power cut may
//     lose the record, but it ends the job too.
//
// # File format
//
// Each record is a length, a CRC-32C and a JSON body. The first record is a header with the spool's ID. One fsync
// commits a group of records; it begins as soon as a caller waits for one of them, or otherwise after 50 ms. When
// most of the file describes decided assignments, a compacted copy is written and renamed over it.
//
// Open reads up to the first record that is incomplete or fails its CRC, and moves the rest to a separate file.
package spool
