// Package bank tests named actors with real processes: accounts transfer money with no deduplication of their own, while
// workers and control planes are killed. Its own tests run the bank on loopback, and package deploy runs it under the service.
package bank
