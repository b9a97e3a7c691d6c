package exported

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
)

// cacheVariables maps the variables that move common programs' caches to their default locations in a home directory.
var cacheVariables = map[string]string{"XDG_CACHE_HOME": ".cache", "APPTAINER_CACHEDIR": ".apptainer/cache",
	"TRITON_CACHE_DIR": ".triton/cache", "CUDA_CACHE_PATH": ".nv/ComputeCache", "npm_config_cache": ".npm"}

// redirectCaches moves the caches that a lasting account cannot write into its own home. A job may have the
// submitter's HOME and cache directories, which belong to another account.
func redirectCaches(env map[string]string, as *runas.Account) {
	if !as.Allotted {
		return
	}
	readOnly := env["HOME"] != "" && !mayUse(as, env["HOME"], unix.W_OK)
	for name, below := range cacheVariables {
		if dir := env[name]; dir == "" && readOnly || filepath.IsAbs(dir) && !mayCreate(as, dir) {
			env[name] = filepath.Join(as.Home, below)
		}
	}
}

// mayCreate reports whether an account can write to a directory, after creating it if necessary.
func mayCreate(as *runas.Account, dir string) bool {
	for os.IsNotExist(as.Do(func() error { return as.Access(dir, unix.F_OK) })) && dir != "/" {
		dir = filepath.Dir(dir)
	}
	return mayUse(as, dir, unix.W_OK)
}
