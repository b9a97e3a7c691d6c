//go:build !linux || !cgo

package autostart

import (
	"context"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// Cluster does nothing, because this build has no control plane.
func Cluster(context.Context, *cli.App) error { return nil }

// Resume does nothing either.
func Resume(context.Context, *cli.App) error { return nil }
