// Package artifact stores the files of jobs: inputs, artifacts and checkpoints by content hash, and output logs by
// assignment.
//
// # Content
//
// A blob is named by its SHA-256 and never changes. It is fsynced and then renamed into place, so every visible
// blob is complete, even after kill -9 or a power loss. The directory is fsynced before the storing call returns;
// concurrent calls share that fsync.
//
// # Staging
//
// Workers upload artifacts in pieces over unreliable connections. Uploads are staged per assignment, can resume at
// any offset, and are checked against their hash once complete. [Store.Publish] moves them into the content store
// just before the job's completion is journaled. Staged data is not yet acknowledged: after a power loss, the worker
// is told which artifacts are missing and sends them again. Files that an ended assignment never published are kept
// for inspection as "evidence", up to a size limit.
//
// # Checkpoints
//
// The parts of a checkpoint (manifests and packs of chunks) are also named by content hash, but each job has its own
// directory. Checkpoints replace one another while a job runs, and this way the job's few manifests alone determine
// which parts are still needed.
//
// # Output
//
// A running attempt's output is appended to a file. Because a file takes at least 4 KiB, small logs that have stopped
// growing are "packed": moved into a shared SQLite database. Small logs that arrive complete go there directly; see
// [Store.PutLogs].
//
// # Names
//
// A caller-supplied name is used in a path only after validation. It must be a SHA-256 in lower-case hex, an ID that
// [core.ValidateID] accepts, "stdout" or "stderr".
package artifact
