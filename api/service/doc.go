// Package service defines the interfaces of a control plane and the bodies of its HTTP API.
//
// [Service] is what users and programs call. [WorkerService] is what workers call.
// [Policy] holds the settings of queues, tenants, commands and retention.
//
// Package [github.com/entropy-fabric/entropy] re-exports every name of this package.
package service
