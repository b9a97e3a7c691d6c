package main

import (
	"context"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// versionInfo is the output of "entropy version".
type versionInfo struct {
	Version  string `json:"version"`
	Revision string `json:"revision"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// nextRelease is the version under development. scripts/version reads this line.
const nextRelease = "0.7.0"

// pseudoVersion matches the commit time, commit hash and +dirty suffix in the version that Go gives an untagged commit.
var pseudoVersion = lazyregexp.New(`[-.](\d{14})-([0-9a-f]{12})(\+dirty)?$`)

// programVersion returns the version that was set at link time or, if none was, the Go module's version.
func programVersion() string {
	if version != "" {
		return strings.TrimPrefix(version, "v")
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		return versionOfModule(info.Main.Version)
	}
	return versionOfModule("")
}

// versionOfModule converts a Go module version to the form that scripts/version prints.
func versionOfModule(module string) string {
	tag, known := strings.CutPrefix(module, "v")
	if !known {
		return nextRelease + "-dev"
	}
	if m := pseudoVersion().FindStringSubmatch(module); m != nil {
		return nextRelease + "-dev." + m[1] + "+g" + m[2] + strings.Replace(m[3], "+", ".", 1)
	}
	return tag
}

func buildVersion() versionInfo {
	v := versionInfo{Version: programVersion(), Revision: "unknown", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				v.Revision = s.Value
			}
		}
	}
	return v
}

func versionCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cli.Argument(0, 0, ""),
	}
	return a.Command(c, func(context.Context, []string) error { return printVersion(a) })
}

func printVersion(a *cli.App) error {
	v := buildVersion()
	return a.One(v, func() error {
		return a.Printf("entropy %s (%s, %s, %s)\n", v.Version, v.Revision, v.Go, v.Platform)
	})
}
