// Package entropytest helps to test programs that use a fabric. [Serve] runs Go handlers in
// memory. [Memory] is a control plane in memory, for tests of clients and workers. [Service] is
// the conformance suite for implementations of [entropy.Service] and [service.WorkerService].
//
// Serve and Memory run the actors of a real control plane and the handler code of a real worker,
// so validation, scheduling, retries and limits are those of production. They need no cgo, port
// or process, and work in a [testing/synctest] bubble, which skips delays and timeouts.
//
// They differ from production in these ways:
//   - Leases and ACKs never expire, and nothing is pruned.
//   - Progress is visible at once, and long output is not cut.
//   - There are no tokens, so an actor reaches every job.
//   - There are no stored secrets, notifications or storage quotas, and no executors except those of [Execute].
//   - The worker of Serve reads secrets from files only, and refuses commands. A job that needs a
//     GPU, a label or an input directory stays pending.
package entropytest

import (
	"crypto/sha256"
	"encoding/hex"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// Fabric is an implementation under test. It must be open and empty.
type Fabric struct {
	// Service is the implementation, called with admin permissions.
	Service entropy.Service
	// Worker returns the service authenticated as the named worker, either by an HTTP credential or by a principal in
	// every context.
	Worker func(name entropy.WorkerID) service.WorkerService
	// KeyHash returns the hash of that worker's key; nil means [KeyHash].
	KeyHash func(name entropy.WorkerID) string
}

// KeyHash returns a fake key hash for the named worker.
func KeyHash(name entropy.WorkerID) string { return hash([]byte("key of " + name)) }

// Principal returns the principal of the worker of this name, with [KeyHash].
func Principal(name entropy.WorkerID) core.Principal {
	return core.Principal{Role: core.RoleWorker, Name: string(name), KeyHash: KeyHash(name)}
}

func hash(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// waitTimeout is the timeout for events that should happen promptly. Only a failing test waits this long.
const waitTimeout = 20 * time.Second

// partTimeout limits one part of the suite. Some parts make thousands of calls, which is slow under the race detector.
const partTimeout = 5 * time.Minute
