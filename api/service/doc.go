// Package service defines the interfaces of a control plane and the bodies of its HTTP API.
//
// [Service] is the API for users and programs, and [WorkerService] is the API for workers.
// [Policy] holds the settings of queues, tenants, commands and retention.
//
// Package [github.com/entropy-fabric/entropy] re-exports the names listed in api/aliases.txt.
package service
