package submit

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// noteKeys names the exported variables that look like credentials. It names each only once to a user.
func noteKeys(a *cli.App, env map[string]string) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(env)), func(name string) bool { return redact.Credentials(name, env[name]) == nil })
	if len(names) == 0 {
		return
	}
	var file string
	if cache, err := os.UserCacheDir(); err == nil {
		file = filepath.Join(cache, "entropy", "noted-variables")
	}
	text, _ := os.ReadFile(file) // without the file, the note is repeated
	noted := strings.Split(string(text), "\n")
	if names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(noted, name) }); len(names) == 0 {
		return
	}
	a.Notef("%s like a key and will be stored with the job, where admins can read it: %s; to avoid that, unset it or pass it with --secret",
		map[bool]string{true: "this variable looks", false: "each of these variables looks"}[len(names) == 1], cli.Printable(strings.Join(names, ", ")))
	if file != "" && os.MkdirAll(filepath.Dir(file), 0o700) == nil {
		_ = os.WriteFile(file, append(text, strings.Join(names, "\n")+"\n"...), 0o600)
	}
}
