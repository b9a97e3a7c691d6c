// Package entropytest helps to test programs that use a fabric. [Serve] runs Go handlers in
// memory. [Memory] is a control plane in memory, for tests of clients and workers. [Service] is
// the conformance suite for implementations of [entropy.Service] and [entropy.WorkerService].
//
// Serve and Memory run the actors of a real control plane and the handler code of a real worker,
// so validation, scheduling, retries and limits are those of production. They need no cgo, port
// or process, and work in a [testing/synctest] bubble, which skips delays and timeouts.
//
// They differ from production in these ways:
//   - Leases and ACKs never expire, and nothing is pruned.
//   - Progress is visible at once, and long output is not cut.
//   - There are no tokens, so an actor reaches every job.
//   - There are no stored secrets, executors, notifications or storage quotas.
//   - The worker of Serve reads secrets from files only, and refuses commands. A job that needs a
//     GPU, a label or an input directory stays pending.
package entropytest

import (
	"crypto/sha256"
	"encoding/hex"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Fabric is one implementation under test, already open and empty.
type Fabric struct {
	// Service answers as an admin would be answered.
	Service entropy.Service
	// Worker returns the service as the worker of this name sees it: with its
	// credential, over HTTP, or with its principal in every context.
	Worker func(name entropy.WorkerID) entropy.WorkerService
	// KeyHash returns the hash of that worker's key; nil means [KeyHash].
	KeyHash func(name entropy.WorkerID) string
}

// KeyHash returns a hash that stands for the key of the worker of this name.
func KeyHash(name entropy.WorkerID) string { return hash([]byte("key of " + name)) }

// Principal returns the principal of the worker of this name, with [KeyHash].
func Principal(name entropy.WorkerID) entropy.Principal {
	return entropy.Principal{Role: entropy.RoleWorker, Name: string(name), KeyHash: KeyHash(name)}
}

func hash(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// patience is how long the suite waits for what must happen soon. It is spent
// only by a test that fails.
const patience = 20 * time.Second
