package jobenv

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/BurntSushi/toml"

	"github.com/entropy-fabric/entropy/actors/worker/container"
)

// podmanDefaults holds the settings of containers.conf(5) that conflict with a container's flags. Podman has no command
// that prints them.
type podmanDefaults struct {
	ipc     string
	ulimits []string
}

// readDefaults returns podman's defaults, or the zero value for another runtime.
func readDefaults(rt *container.Runtime) (d podmanDefaults) {
	if rt.Kind != container.Podman {
		return d
	}
	for _, path := range append(podmanFiles(), os.Getenv("CONTAINERS_CONF_OVERRIDE")) {
		var file struct {
			Containers struct {
				IPC     string `toml:"ipcns"`
				Ulimits []any  `toml:"default_ulimits"`
			} `toml:"containers"`
		}
		if text, err := os.ReadFile(path); err != nil || toml.Unmarshal(text, &file) != nil {
			continue // podman reports an invalid file
		}
		d.ipc = cmp.Or(file.Containers.IPC, d.ipc)
		if list := file.Containers.Ulimits; list != nil {
			d.ulimits = mergeList(d.ulimits, list)
		}
	}
	return d
}

// mergeList returns the strings of a list, followed by the earlier ones if it contains {append=true}.
func mergeList(earlier []string, list []any) []string {
	var values, kept []string
	for _, item := range list {
		if value, ok := item.(string); ok {
			values = append(values, value)
		} else if options, _ := item.(map[string]any); options["append"] == true {
			kept = earlier
		}
	}
	return append(values, kept...)
}

// podmanFiles lists podman's configuration files. Later ones override earlier ones.
func podmanFiles() []string {
	if path := os.Getenv("CONTAINERS_CONF"); path != "" {
		return []string{path}
	}
	const name = "/containers/containers.conf"
	files := []string{"/usr/share" + name}
	for _, dir := range []string{"/etc", cmp.Or(os.Getenv("XDG_CONFIG_HOME"), os.Getenv("HOME")+"/.config")} {
		dropIns, _ := filepath.Glob(dir + name + ".d/*.conf") // an invalid pattern matches nothing
		files = append(append(files, dir+name), dropIns...)
	}
	return files
}
