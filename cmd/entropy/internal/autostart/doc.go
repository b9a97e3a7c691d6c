// Package autostart runs a private cluster in the background, for an account that has no other.
package autostart
